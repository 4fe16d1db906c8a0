//! `--eval FILE KEY... , ARGUMENT...`: a script from a file.

use std::fs;
use std::path::Path;

/// The command that runs it. Words before a comma are keys.
pub(super) fn call(path: &Path, words: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, String> {
    let text = fs::read(path).map_err(|error| {
        format!("Can't open file '{}': {}", path.display(), client::reason(&error))
    })?;
    let text = wire::text_file::decode(&text);
    let comma = words.iter().position(|word| word == b",");
    let (keys, args) = match comma {
        Some(comma) => (&words[..comma], &words[comma + 1..]),
        None => (words, &[][..]),
    };
    let mut command = vec![b"EVAL".to_vec(), text.to_vec(), keys.len().to_string().into_bytes()];
    command.extend(keys.iter().chain(args).cloned());
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::call;
    use std::path::Path;

    fn words(words: &str) -> Vec<Vec<u8>> {
        words.split_whitespace().map(|word| word.as_bytes().to_vec()).collect()
    }

    #[test]
    fn a_comma_separates_keys_from_arguments() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.lua");
        std::fs::write(&path, "\u{feff}return 1").unwrap();
        let called = |given: &str| {
            let command = call(&path, &words(given)).unwrap();
            String::from_utf8(command[1..].join(&b'|')).unwrap()
        };
        assert_eq!(called("a b , c , d"), "return 1|2|a|b|c|,|d");
        assert_eq!(called("a b"), "return 1|2|a|b");
        assert_eq!(called(""), "return 1|0");
        let utf_16 = "\u{feff}return 2".encode_utf16().flat_map(u16::to_le_bytes);
        std::fs::write(&path, Vec::from_iter(utf_16)).unwrap();
        assert_eq!(called(""), "return 2|0");
        let missing = call(Path::new("/no/such"), &[]).unwrap_err();
        assert_eq!(missing, "Can't open file '/no/such': No such file or directory");
    }
}
