//! The restart record, `replicas-PORT.conf`: the replication state that a node persists for its
//! next start.
//!
//! docs/internals/formats.md describes the format. Readers ignore lines that they do not know, so
//! older versions still find `history`, `previous` and `replicas`.

use super::group::Group;
use crate::memory::Allowance;
use authority::restart::Retained;
use config::Config;
use replication::{ReplicationId, ReplicationIds, Target};
use std::fmt;
use std::str::FromStr;

/// The oldest gaps are dropped beyond this number.
const MAX_GAPS: usize = 16;

/// The two kinds of data files. The manifest stands for a whole AOF.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DataFile {
    /// `dbfilename`.
    Rdb,
    /// The files in `appenddirname`.
    Aof,
}

impl DataFile {
    pub(super) const ALL: [DataFile; 2] = [DataFile::Rdb, DataFile::Aof];

    /// The file that a server with this configuration loads.
    pub(crate) fn configured(config: &Config) -> Self {
        if config.aof.on { DataFile::Aof } else { DataFile::Rdb }
    }

    pub(super) fn path(self, config: &Config) -> String {
        match self {
            DataFile::Rdb => config.dbfilename.clone(),
            DataFile::Aof => config.aof.manifest(),
        }
    }

    /// The path as one word.
    pub(super) fn label(self, config: &Config) -> String {
        self.path(config).replace(char::is_whitespace, "?")
    }

    fn name(self) -> &'static str {
        match self {
            DataFile::Rdb => "rdb",
            DataFile::Aof => "aof",
        }
    }

    fn parse(word: &str) -> Option<Self> {
        DataFile::ALL.into_iter().find(|file| file.name() == word)
    }
}

/// Identifies a version of a file that has not been copied. After a shutdown that saved nothing,
/// content alone would not do: a backup that is copied over the dump it was made from is a restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// The size in bytes.
    pub len: u64,
    /// The modification time, in nanoseconds of Unix time.
    pub modified_ns: u64,
}

/// A data file on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FileVersion {
    pub(super) stamp: Stamp,
    /// The server did not write it, and has no other copy of it.
    pub(super) external: bool,
}

/// The content of the file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Record {
    /// The node's replication IDs; none if the file was unreadable.
    pub(super) history: Option<ReplicationIds>,
    /// A primary's Holdfast replicas, connected or not.
    pub(super) replicas: Vec<Target>,
    /// Their number. The first format has no addresses.
    pub(super) replica_count: usize,
    /// Sentinels monitor this primary, and replace it while it restarts.
    pub(super) monitored: bool,
    /// The node's Sentinel deployment.
    pub(super) group: Group,
    /// The primary that a replica's data came from.
    pub(super) primary: Option<Target>,
    /// Replication IDs under which the primary may have lost writes, oldest first.
    pub(super) gaps: Vec<(ReplicationId, Retained)>,
    /// By [`DataFile`].
    pub(super) files: [Option<FileVersion>; 2],
    /// In a deployment, the file with the newest data, whatever `appendonly` says by now.
    pub(super) newest: Option<DataFile>,
    /// The [label](DataFile::label) of that file, which shows whether its directives have changed.
    pub(super) newest_label: String,
    /// The version of that file which was not loaded at a start, until it is found again or the
    /// node is in sync.
    pub(super) lost_file: Option<Stamp>,
    /// A full sync has left the dump; no save has replaced it.
    pub(super) dump_from_sync: bool,
    /// The last deliberate truncation of the AOF that the node has started from.
    pub(super) restore: Option<u64>,
    /// The files of a lossless primary are restored ones, and the witnesses have not elected it.
    pub(super) awaits_takeover: bool,
    /// After a clean shutdown: the files that hold every write.
    pub(super) shutdown: Option<Vec<DataFile>>,
    /// The replication offset that those files reach, which identifies their content.
    pub(super) final_offset: Option<u64>,
    /// The identity of the directory, which shows whether it has been copied.
    pub(super) directory: Option<u64>,
    /// In a deployment, the memory that the node may use in spite of its default `maxmemory`.
    pub(super) allowance: Option<Allowance>,
}

/// Why a file is not a record.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum ParseError {
    /// The line with this number has a known keyword and invalid arguments.
    Line(usize),
    NoHistory,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ParseError::Line(number) => write!(f, "line {number} is invalid"),
            ParseError::NoHistory => f.write_str("it has no 'history' line"),
        }
    }
}

impl Record {
    /// Stands in for a file that exists but cannot be read: a crash, with a replica to wait for.
    pub(super) fn unreadable() -> Self {
        Record { replica_count: 1, ..Record::default() }
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, ParseError> {
        let text = String::from_utf8_lossy(bytes);
        let (mut record, mut previous) = (Record::unreadable(), None);
        for (line, number) in text.lines().zip(1..) {
            let words: Vec<&str> = line.split_whitespace().collect();
            record.parse_line(&words, &mut previous).ok_or(ParseError::Line(number))?;
        }
        record.history.as_mut().ok_or(ParseError::NoHistory)?.previous = previous;
        Ok(record)
    }

    fn parse_line(
        &mut self,
        words: &[&str],
        previous: &mut Option<(ReplicationId, u64)>,
    ) -> Option<()> {
        let id = |at: usize| ReplicationId::parse(words.get(at)?.as_bytes());
        let target = || Some(Target { host: (*words.get(1)?).into(), port: number(words, 2)? });
        match words.first().copied().unwrap_or_default() {
            "history" => self.history = Some(ReplicationIds::new(id(1)?)),
            "previous" => *previous = Some((id(1)?, number(words, 2)?)),
            "replicas" => self.replica_count = number(words, 1)?,
            "replica" => self.replicas.push(target()?),
            "sentinels" => self.monitored = true,
            "primary" => self.primary = Some(target()?),
            "gap" => {
                let retained = match *words.get(2)? {
                    "nothing" => Retained::Nothing,
                    "unknown" => Retained::Unknown,
                    _ => Retained::UpTo(number(words, 2)?),
                };
                self.add_gap(id(1)?, retained);
            }
            "file" => {
                let stamp = Stamp { len: number(words, 2)?, modified_ns: number(words, 3)? };
                let version = FileVersion { stamp, external: words.get(4) == Some(&"external") };
                self.files[DataFile::parse(words.get(1)?)? as usize] = Some(version);
            }
            "newest" => {
                self.newest = Some(DataFile::parse(words.get(1)?)?);
                self.newest_label = words.get(2).copied().unwrap_or_default().into();
            }
            "lost-file" => {
                self.lost_file =
                    Some(Stamp { len: number(words, 1)?, modified_ns: number(words, 2)? });
            }
            "dump-from-sync" => self.dump_from_sync = true,
            "awaits-takeover" => self.awaits_takeover = true,
            "directory" => self.directory = Some(number(words, 1)?),
            "memory-allowance" => {
                self.allowance =
                    Some(Allowance { limit: number(words, 1)?, bytes: number(words, 2)? });
            }
            "final-offset" => self.final_offset = Some(number(words, 1)?),
            "restore" => self.restore = Some(number(words, 1)?),
            "shutdown" => {
                let complete = words[1..].iter().filter_map(|word| DataFile::parse(word));
                self.shutdown = Some(complete.collect());
            }
            _ => self.group.parse_line(words)?,
        }
        Some(())
    }

    /// Notes how much the primary has of the writes under `id`.
    pub(super) fn add_gap(&mut self, id: ReplicationId, retained: Retained) {
        self.gaps.retain(|(other, _)| *other != id);
        if self.gaps.len() == MAX_GAPS {
            self.gaps.remove(0);
        }
        self.gaps.push((id, retained));
    }
}

fn number<T: FromStr>(words: &[&str], at: usize) -> Option<T> {
    words.get(at)?.parse().ok()
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Written by Holdfast for its next start. Do not edit.")?;
        if let Some(history) = self.history {
            writeln!(f, "history {}", history.id)?;
            if let Some((id, upto)) = history.previous {
                writeln!(f, "previous {id} {upto}")?;
            }
        }
        writeln!(f, "replicas {}", self.replica_count)?;
        let replicas = self.replicas.iter().map(|target| ("replica", target));
        for (keyword, target) in
            replicas.chain(self.primary.iter().map(|primary| ("primary", primary)))
        {
            // A peer chooses its host name, which has to stay one word.
            let host = target.host.replace(char::is_whitespace, "?");
            writeln!(f, "{keyword} {} {}", if host.is_empty() { "?" } else { &host }, target.port)?;
        }
        if self.monitored {
            writeln!(f, "sentinels")?;
        }
        write!(f, "{}", self.group)?;
        for (id, retained) in &self.gaps {
            match retained {
                Retained::Nothing => writeln!(f, "gap {id} nothing")?,
                Retained::Unknown => writeln!(f, "gap {id} unknown")?,
                Retained::UpTo(offset) => writeln!(f, "gap {id} {offset}")?,
            }
        }
        for (file, version) in DataFile::ALL.into_iter().zip(self.files) {
            let Some(FileVersion { stamp, external }) = version else { continue };
            let external = if external { " external" } else { "" };
            writeln!(f, "file {} {} {}{external}", file.name(), stamp.len, stamp.modified_ns)?;
        }
        if let Some(file) = self.newest {
            writeln!(f, "newest {} {}", file.name(), self.newest_label)?;
        }
        if let Some(Stamp { len, modified_ns }) = self.lost_file {
            writeln!(f, "lost-file {len} {modified_ns}")?;
        }
        if self.dump_from_sync {
            writeln!(f, "dump-from-sync")?;
        }
        if self.awaits_takeover {
            writeln!(f, "awaits-takeover")?;
        }
        if let Some(Allowance { limit, bytes }) = self.allowance {
            writeln!(f, "memory-allowance {limit} {bytes}")?;
        }
        self.directory.iter().try_for_each(|identity| writeln!(f, "directory {identity}"))?;
        self.restore.iter().try_for_each(|id| writeln!(f, "restore {id}"))?;
        let Some(complete) = &self.shutdown else { return Ok(()) };
        self.final_offset.iter().try_for_each(|offset| writeln!(f, "final-offset {offset}"))?;
        f.write_str("shutdown")?;
        complete.iter().try_for_each(|file| write!(f, " {}", file.name()))?;
        writeln!(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first format, as written from `cd14274` to `7ca026d4`.
    const FIRST: &str = "# This primary has replicas that may know more than its dump.\n\
        history 2b21a4b84dd47573cf3d9dfbe57d24ae200ad4f2\n\
        previous 7ad9aa5577f0704fc516ed2fbd55078f998af588 2523\n\
        replicas 2\n";

    /// The second format, as written since `8371152b`.
    const SECOND: &str = "# Written by Holdfast for its next start. Do not edit.\n\
        history 2b21a4b84dd47573cf3d9dfbe57d24ae200ad4f2\n\
        previous 7ad9aa5577f0704fc516ed2fbd55078f998af588 2523\n\
        replicas 2\n\
        replica 10.0.0.2 6379\n\
        replica ::1 6380\n\
        primary db-1 6379\n\
        gap 7ad9aa5577f0704fc516ed2fbd55078f998af588 2523\n\
        gap 1111111111111111111111111111111111111111 nothing\n\
        gap 2222222222222222222222222222222222222222 unknown\n\
        file rdb 1204 1766686731000000123 external\n\
        file aof 88 1766686732000000456\n\
        shutdown rdb aof\n";

    #[test]
    fn the_first_format_reads_as_a_crash_with_unnamed_replicas() {
        let record = Record::parse(FIRST.as_bytes()).expect("a record");
        let history = record.history.expect("a history");
        let old = ReplicationId::parse(b"7ad9aa5577f0704fc516ed2fbd55078f998af588").unwrap();
        assert!(history.shares(old, 2523) && !history.shares(old, 2524));
        let history = Some(history);
        assert_eq!(record, Record { history, replica_count: 2, ..Record::default() });
    }

    #[test]
    fn the_second_format_is_written_as_it_was_read() {
        let record = Record::parse(SECOND.as_bytes()).expect("a record");
        assert_eq!(record.to_string(), SECOND);
        assert_eq!(record.shutdown, Some(DataFile::ALL.to_vec()));
        assert_eq!(
            record.files.map(|file| file.map(|version| version.external)),
            [Some(true), Some(false)]
        );
    }

    #[test]
    fn the_optional_lines_are_written_as_they_were_read() {
        // Written since `d36e2163` and `958d74dc`.
        let text = SECOND.replace("db-1 6379\n", "db-1 6379\nsentinels\n");
        let text = text.replace("shutdown", "dump-from-sync\nshutdown");
        // Written since `8f7f4ed5`, `7dddeb9b` and `ccb96d39`. `7703b4fe` ignores them.
        let text = text.replace(
            "shutdown",
            "awaits-takeover\ndirectory 77\nrestore 17\nfinal-offset 2600\nshutdown",
        );
        // Written since `4d6efe3b`. `384ff15f` ignores them.
        let lines = "newest aof a/a.manifest\nlost-file 88 17\ndump-from-sync";
        let text = text.replace("dump-from-sync", lines);
        let record = Record::parse(text.as_bytes()).expect("a record");
        assert!(record.monitored && record.dump_from_sync && record.lost_file.is_some());
        assert_eq!(record.newest, Some(DataFile::Aof));
        assert_eq!(record.to_string(), text);
    }

    #[test]
    fn the_electorate_is_written_as_it_was_read() {
        for state in ["heard", "silent"] {
            let names =
                "sentinel-0a1b2c3d-pubsub sentinel-4e5f6a7b-pubsub sentinel-8c9d0e1f-pubsub";
            let lines = format!("db-1 6379\nelectorate 3 2 {state} {names}\n");
            let text = SECOND.replace("db-1 6379\n", &lines);
            assert_eq!(Record::parse(text.as_bytes()).expect("a record").to_string(), text);
        }
    }

    #[test]
    fn the_memory_allowance_is_written_as_it_was_read() {
        let text = SECOND.replace("shutdown", "memory-allowance 700 731\nshutdown");
        let record = Record::parse(text.as_bytes()).expect("a record");
        assert_eq!(record.allowance, Some(Allowance { limit: 700, bytes: 731 }));
        assert_eq!(record.to_string(), text);
    }

    #[test]
    fn crlf_spacing_and_unknown_lines_are_tolerated() {
        let (_, body) = SECOND.split_once('\n').unwrap();
        let edited = format!("{}later 1\n", body.replace('\n', " \r\n").replace(' ', " \t"));
        assert_eq!(Record::parse(edited.as_bytes()), Record::parse(SECOND.as_bytes()));
    }

    #[test]
    fn damage_is_named() {
        assert_eq!(Record::parse(b"# comment\nhistory x\n"), Err(ParseError::Line(2)));
        assert_eq!(Record::parse(b""), Err(ParseError::NoHistory));
    }

    #[test]
    fn a_host_name_cannot_add_lines() {
        let mut record = Record::parse(FIRST.as_bytes()).expect("a record");
        record.replicas.push(Target { host: "a 1\nshutdown rdb".into(), port: 1 });
        assert_eq!(Record::parse(record.to_string().as_bytes()).unwrap().shutdown, None);
    }
}
