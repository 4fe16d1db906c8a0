//! State that is not an ordinary directive of sentinel.conf: group IDs, which it keeps in comments,
//! and the file in `dir` that a Sentinel uses when its configuration is read-only.

use crate::group_id::is_group_id;
use crate::settings::Words;
use wire::words;

/// `# sentinel group-id NAME HOST PORT ID`.
pub(crate) const GROUP_ID: &str = "group-id";

/// Such a line without its comment sign.
pub(crate) fn group_id_directive(line: &[u8]) -> Option<&[u8]> {
    line.trim_ascii().strip_prefix(b"# ").filter(|rest| rest.starts_with(b"sentinel group-id "))
}

/// The arguments of those lines.
pub(crate) fn group_ids(text: &[u8]) -> Vec<[String; 4]> {
    let parse = |line: &[u8]| {
        let words = words::split(group_id_directive(line)?).ok()?.into_iter().skip(2);
        let words: Vec<String> =
            words.map(|word| String::from_utf8(word).ok()).collect::<Option<_>>()?;
        <[String; 4]>::try_from(words).ok().filter(|[.., id]| is_group_id(id))
    };
    wire::text_file::normalize(text).split(|byte| *byte == b'\n').filter_map(parse).collect()
}

/// Combines the `sentinel` directives of a read-only file with the saved ones. The file decides
/// whatever it states, except where a primary is now. Its directives keep their positions.
pub fn merge_state(mut configured: Vec<Words>, saved: Vec<Words>) -> Vec<Words> {
    let name =
        |line: &Words| line.first().map(|word| word.to_ascii_lowercase()).unwrap_or_default();
    let key = |line: &Words| (name(line), line.get(1).filter(|_| line.len() > 2).cloned());
    let count = configured.len();
    for line in saved {
        let is_state = [&b"known-"[..], b"current-epoch", b"config-epoch", b"leader-epoch"];
        let is_state = is_state.iter().any(|start| name(&line).starts_with(start));
        let is_repeated = configured.contains(&line);
        match configured[..count].iter_mut().find(|own| key(own) == key(&line)) {
            Some(own) if name(own) == b"monitor" && own.len() == 5 && line.len() == 5 => {
                own[2..4].clone_from_slice(&line[2..4]);
            }
            Some(_) if !is_state || is_repeated => {}
            _ => configured.push(line),
        }
    }
    configured
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<Words> {
        text.split(';').map(|line| line.split(' ').map(Vec::from).collect()).collect()
    }

    #[test]
    fn the_file_decides_the_settings_and_the_state_the_primary() {
        let configured = lines("MONITOR db old 1 3;auth-pass db new;config-epoch db 0");
        let saved =
            lines("myid a;monitor db new 2 2;auth-pass db old;config-epoch db 7;monitor b h 1 2");
        let merged = "MONITOR db new 2 3;auth-pass db new;config-epoch db 0;myid a;\
                      config-epoch db 7;monitor b h 1 2";
        assert_eq!(merge_state(configured, saved), lines(merged));
    }

    #[test]
    fn a_group_id_is_read_from_its_comment() {
        let text = "\u{feff}# sentinel group-id \"a b\" h 1 00000000000000aa\r\n\
                    # sentinel group-id c h 1 x\n";
        assert_eq!(
            group_ids(text.as_bytes()),
            [["a b", "h", "1", "00000000000000aa"].map(String::from)]
        );
    }
}
