//! The manifest of an append-only file, as Redis 7 reads and writes it.

use std::fmt;
use wire::number;
use wire::words::{needs_quotes, quote, split};

/// The longest line of a manifest.
const LONGEST: usize = 1024;

/// A file listed in the manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AofFile {
    /// File name within the AOF directory.
    pub name: String,
    /// Sequence number among files of the same type.
    pub seq: u64,
}

/// Which files make up the data, in order.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Manifest {
    /// The base file.
    pub base: Option<AofFile>,
    /// Files replaced by a rewrite, to be deleted.
    pub history: Vec<AofFile>,
    /// Incremental files, oldest first.
    pub increments: Vec<AofFile>,
}

/// A manifest parse error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestError {
    /// The 1-based number and text of the line; `None` if the error concerns the whole file.
    pub line: Option<(usize, String)>,
    /// What is wrong, in Redis's words.
    pub why: &'static str,
}

impl Manifest {
    /// Parses a manifest.
    ///
    /// # Errors
    /// If the manifest is empty or a line is invalid.
    pub fn parse(text: &[u8]) -> Result<Self, ManifestError> {
        let text = &*wire::text_file::normalize(text);
        if text.is_empty() {
            return Err(ManifestError { line: None, why: "Found an empty AOF manifest" });
        }
        let mut manifest = Manifest::default();
        let lines = text.strip_suffix(b"\n").unwrap_or(text).split(|byte| *byte == b'\n');
        for (number, line) in (1..).zip(lines) {
            if line.first() == Some(&b'#') {
                continue;
            }
            manifest.add(line).map_err(|why| {
                let line = String::from_utf8_lossy(line.trim_ascii()).into_owned();
                ManifestError { line: Some((number, line)), why }
            })?;
        }
        Ok(manifest)
    }

    fn add(&mut self, line: &[u8]) -> Result<(), &'static str> {
        const FORMAT: &str = "Invalid AOF manifest file format";
        if line.len() > LONGEST {
            return Err("The AOF manifest file contains too long line");
        }
        let words = split(line.trim_ascii()).map_err(|_| FORMAT)?;
        // Unknown key-value pairs are allowed.
        if words.len() < 6 || words.len() % 2 != 0 {
            return Err(FORMAT);
        }
        let (mut name, mut seq, mut kind) = (None, None, None);
        for pair in words.as_chunks::<2>().0 {
            match pair[0].to_ascii_lowercase().as_slice() {
                b"file" => name = String::from_utf8(pair[1].clone()).ok(),
                b"seq" => seq = number::parse_u64(&pair[1]).filter(|seq| *seq > 0),
                b"type" => kind = pair[1].first().copied(),
                _ => {}
            }
        }
        let (Some(name), Some(seq), Some(kind)) = (name, seq, kind) else { return Err(FORMAT) };
        if name.is_empty() || name.contains(['/', '\\']) {
            return Err("File can't be a path, just a filename");
        }
        let part = AofFile { name, seq };
        match kind {
            b'b' if self.base.is_some() => return Err("Found duplicate base file information"),
            b'b' => self.base = Some(part),
            b'h' => self.history.push(part),
            b'i' if self.increments.last().is_some_and(|last| last.seq >= seq) => {
                return Err("Found a non-monotonic sequence number");
            }
            b'i' => self.increments.push(part),
            _ => return Err("Unknown AOF file type"),
        }
        Ok(())
    }

    /// Whether the manifest lists no base or incremental file.
    pub fn is_empty(&self) -> bool {
        self.base.is_none() && self.increments.is_empty()
    }

    /// The files that make up the data, in order.
    pub fn parts(&self) -> impl Iterator<Item = &AofFile> {
        self.base.iter().chain(&self.increments)
    }

    /// Adds a base file, moves the old one to history and returns the new name. `filename` is
    /// `appendfilename`; `preamble` selects RDB format.
    pub fn add_base(&mut self, filename: &str, preamble: bool) -> &str {
        let seq = self.base.as_ref().map_or(0, |base| base.seq) + 1;
        let old = self.base.take();
        self.history.splice(0..0, old);
        let kind = if preamble { "rdb" } else { "aof" };
        let name = format!("{filename}.{seq}.base.{kind}");
        &self.base.insert(AofFile { name, seq }).name
    }

    /// Appends an incremental file and returns its name.
    pub fn add_increment(&mut self, filename: &str) -> &str {
        let seq = self.increments.last().map_or(0, |last| last.seq) + 1;
        self.increments.push(AofFile { name: format!("{filename}.{seq}.incr.aof"), seq });
        &self.increments[self.increments.len() - 1].name
    }

    /// Moves all but the last `kept` incremental files to history once the base covers them.
    pub fn retire_increments(&mut self, kept: usize) {
        let old = self.increments.len().saturating_sub(kept);
        self.history.splice(0..0, self.increments.drain(..old));
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = [(self.base.as_slice(), 'b'), (&self.history, 'h'), (&self.increments, 'i')];
        for (parts, kind) in kinds {
            for AofFile { name, seq } in parts {
                let mut word = name.clone().into_bytes();
                if needs_quotes(&word) {
                    word.clear();
                    quote(name.as_bytes(), &mut word);
                }
                let word = String::from_utf8_lossy(&word);
                writeln!(f, "file {word} seq {seq} type {kind}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REDIS: &str = "file appendonly.aof.2.base.rdb seq 2 type b\n\
        file appendonly.aof.1.incr.aof seq 1 type h\n\
        file appendonly.aof.4.incr.aof seq 4 type i\n\
        file appendonly.aof.5.incr.aof seq 5 type i\n";

    #[test]
    fn a_redis_manifest_round_trips() {
        let manifest = Manifest::parse(REDIS.as_bytes()).expect("a manifest");
        assert_eq!(manifest.to_string(), REDIS);
        let names: Vec<&str> = manifest.parts().map(|part| part.name.as_str()).collect();
        let all =
            ["2.base.rdb", "4.incr.aof", "5.incr.aof"].map(|end| format!("appendonly.aof.{end}"));
        assert_eq!(names, all);
    }

    #[test]
    fn a_manifest_as_people_save_it_says_the_same() {
        let clean = Manifest::parse(REDIS.as_bytes()).expect("a manifest");
        let edited = format!("\u{feff}# mine\r\n{}", REDIS.replace('\n', " \t\r\n"));
        assert_eq!(Manifest::parse(edited.as_bytes()), Ok(clean.clone()));
        assert_eq!(Manifest::parse(REDIS.trim_end().as_bytes()), Ok(clean));
        let quoted = b"FILE \"my \\x61of\" Seq 1 type base note \"x y\"";
        let base = Some(AofFile { name: "my aof".into(), seq: 1 });
        let manifest = Manifest::parse(quoted).expect("a manifest");
        assert_eq!(manifest, Manifest { base, ..Manifest::default() });
        assert_eq!(manifest.to_string(), "file \"my aof\" seq 1 type b\n");
    }

    #[test]
    fn errors_match_redis() {
        let line =
            |name: &str, seq: &str, kind: &str| format!("file {name} seq {seq} type {kind}\n");
        let long = format!("{} note {}", line("a", "1", "b").trim_end(), "x".repeat(LONGEST));
        for (text, at, why) in [
            (String::new(), None, "Found an empty AOF manifest"),
            (String::from("\n"), Some(1), "Invalid AOF manifest file format"),
            (String::from("file a seq 1\n"), Some(1), "Invalid AOF manifest file format"),
            (line("a", "x", "b"), Some(1), "Invalid AOF manifest file format"),
            (line("../a", "1", "b"), Some(1), "File can't be a path, just a filename"),
            (line("a", "1", "x"), Some(1), "Unknown AOF file type"),
            (line("a", "1", "b").repeat(2), Some(2), "Found duplicate base file information"),
            (line("a", "2", "i").repeat(2), Some(2), "Found a non-monotonic sequence number"),
            (long, Some(1), "The AOF manifest file contains too long line"),
        ] {
            let flaw = Manifest::parse(text.as_bytes()).expect_err(&text);
            assert_eq!((flaw.line.map(|(number, _)| number), flaw.why), (at, why), "{text}");
        }
    }

    #[test]
    fn a_rewrite_makes_history_of_what_it_replaces() {
        let mut manifest = Manifest::default();
        assert_eq!(manifest.add_base("a", false), "a.1.base.aof");
        assert_eq!(manifest.add_increment("a"), "a.1.incr.aof");
        assert_eq!(manifest.add_increment("a"), "a.2.incr.aof");
        assert_eq!(manifest.add_base("a", true), "a.2.base.rdb");
        manifest.retire_increments(1);
        assert_eq!(
            manifest.to_string(),
            "file a.2.base.rdb seq 2 type b\nfile a.1.incr.aof seq 1 type h\n\
             file a.1.base.aof seq 1 type h\nfile a.2.incr.aof seq 2 type i\n"
        );
    }
}
