//! Translates a replicated MSETEX into one SET per key.
//!
//! A replicated command runs in the hash slot of the key at a fixed position, and MSETEX has none.
//! A primary only replicates commands that took effect, so NX and XX are dropped.

use wire::command::CommandId;
use wire::number;

/// Returns equivalent commands, or `None` if the command needs no translation or is malformed. `id`
/// is the result of looking up its name.
pub(crate) fn translate<'a>(
    id: Option<CommandId>,
    args: &[&'a [u8]],
) -> Option<Vec<Vec<&'a [u8]>>> {
    if id == Some(CommandId::Msetex) { set_many(args) } else { None }
}

/// `MSETEX keys key value … options`.
fn set_many<'a>(args: &[&'a [u8]]) -> Option<Vec<Vec<&'a [u8]>>> {
    let keys = usize::try_from(number::parse_u64(args.get(1)?)?).ok()?;
    let pairs = args[2..].get(..keys.checked_mul(2)?)?;
    let mut options = args[2 + pairs.len()..].to_vec();
    options.retain(|word| !word.eq_ignore_ascii_case(b"NX") && !word.eq_ignore_ascii_case(b"XX"));
    let one = |pair: &[&'a [u8]]| [&[&b"SET"[..]], pair, &options].concat();
    (keys > 0).then(|| pairs.chunks(2).map(one).collect())
}

#[cfg(test)]
mod tests {
    use super::translate;
    use wire::command;

    fn said(line: &str) -> Option<Vec<String>> {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let id = command::lookup(args[0]).map(|spec| spec.id);
        let commands = translate(id, &args)?;
        let text = |args: Vec<&[u8]>| String::from_utf8_lossy(&args.join(&b' ')).into_owned();
        Some(commands.into_iter().map(text).collect())
    }

    #[test]
    fn several_keys_are_set_one_by_one() {
        let two = |options: &str| {
            let line = |pair: &str| format!("SET {pair}{options}");
            Some(vec![line("a 1"), line("NX XX")])
        };
        assert_eq!(said("MSETEX 2 a 1 NX XX"), two(""));
        assert_eq!(said("msetex 2 a 1 NX XX nx PXAT 5"), two(" PXAT 5"));
        assert_eq!(said("MSETEX 2 a 1 NX XX KEEPTTL XX"), two(" KEEPTTL"));
        for bad in
            ["SET k v", "MSETEX", "MSETEX 0 a 1", "MSETEX 2 a 1 b", "MSETEX -1 a 1", "MSETEX x a 1"]
        {
            assert_eq!(said(bad), None, "{bad}");
        }
        assert_eq!(said("MSETEX 9223372036854775808 a 1"), None);
    }
}
