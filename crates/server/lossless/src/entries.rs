//! The syntax that the state file, the witness file and the settings file share: a checksum, and
//! one entry per line.
//!
//! Without the checksum, a truncated file could still be valid, and a witness would forget its
//! promises. It covers only the words, so line endings, spacing and case do not matter. Files of
//! release 0.3 have none.

use crc::{CRC_32_ISO_HDLC, Crc};

/// Begins an entry that a reader without its keyword takes for a comment, instead of rejecting it.
pub(crate) const LATER: &str = "#+ ";

static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);

/// A line that is neither empty nor a comment.
pub struct Entry {
    number: usize,
    /// The first word, in lower case.
    pub keyword: String,
    /// The other words.
    pub rest: String,
}

impl Entry {
    /// The error for a line that cannot be parsed.
    pub fn invalid(&self) -> String {
        format!("line {} is invalid", self.number)
    }
}

/// Returns the entries of a file.
///
/// # Errors
/// Why it is damaged.
pub fn read(content: &[u8]) -> Result<Vec<Entry>, String> {
    let text = String::from_utf8_lossy(content);
    if LATER.starts_with(text.trim()) {
        return Err("it is empty".into());
    }
    let mut entries = split(&text);
    let stated = entries.extract_if(.., |entry| entry.keyword == "checksum").next();
    match stated {
        Some(stated) if !stated.rest.eq_ignore_ascii_case(&checksum(&entries)) => {
            Err("its checksum is wrong".into())
        }
        _ => Ok(entries),
    }
}

/// Adds the checksum to the text of a file. It comes first, so that it outlasts a truncation.
pub(crate) fn with_checksum(text: &str) -> String {
    format!("{LATER}checksum {}\n{text}", checksum(&split(text)))
}

fn checksum(entries: &[Entry]) -> String {
    let words = entries.iter().flat_map(|entry| {
        [entry.keyword.as_str()].into_iter().chain(entry.rest.split_whitespace())
    });
    format!("{:08x}", exact_checksum(words.map(str::to_ascii_lowercase)))
}

/// The checksum of these words, including their case.
pub fn exact_checksum(words: impl Iterator<Item = impl AsRef<[u8]>>) -> u32 {
    let mut digest = CRC.digest();
    for word in words {
        digest.update(word.as_ref());
        digest.update(b" ");
    }
    digest.finalize()
}

fn split(text: &str) -> Vec<Entry> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    let mut entries = Vec::new();
    for (number, line) in (1..).zip(lines) {
        let line = line.trim().trim_start_matches(LATER).trim_start();
        if !line.is_empty() && !line.starts_with('#') {
            let (keyword, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
            let keyword = keyword.to_ascii_lowercase();
            entries.push(Entry { number, keyword, rest: rest.trim_start().into() });
        }
    }
    entries
}
