//! Which data file a member of a deployment loads after `appendonly` has changed.
//!
//! Redis loads the file that the directive names, even if that is missing or outdated. A replica
//! would resync, but after a restart of all servers the deployment would have lost its data.

use super::record::{DataFile, Record, Stamp};
use config::Config;

/// The data file to load, if that is not the one that `appendonly` names. `record` is the content
/// of the restart record, and `stat` returns the stamp of an existing file.
pub fn newer_data_file(
    record: &[u8],
    config: &Config,
    stat: impl Fn(&str) -> Option<Stamp>,
) -> Option<DataFile> {
    // The node reports a damaged record when it reads the file itself.
    let record = Record::parse(record).ok()?;
    let configured = DataFile::configured(config);
    let newest = match record.shutdown.as_deref() {
        Some(complete) if complete.contains(&configured) => configured,
        Some(&[complete]) => complete,
        _ => record.newest?,
    };
    let recorded = |file: DataFile| record.files[file as usize].map(|version| version.stamp);
    let found = |file: DataFile| stat(&file.path(config));
    // The operator has put other files there, and means them to be loaded.
    let is_restore = DataFile::ALL.into_iter().any(|file| found(file) != recorded(file));
    // Without an AOF, every server loads the RDB file.
    let is_loaded_anyway = newest == configured || found(DataFile::Aof).is_none();
    (!is_restore && !is_loaded_anyway && found(newest).is_some()).then_some(newest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(lines: &str, appendonly: bool, dump_len: u64) -> Option<DataFile> {
        let record = format!("history {}\nfile rdb 1 5\nfile aof 2 5\n{lines}", "a".repeat(40));
        let mut config = Config::default();
        config.aof.on = appendonly;
        newer_data_file(record.as_bytes(), &config, |path| {
            Some(Stamp { len: if path == "dump.rdb" { dump_len } else { 2 }, modified_ns: 5 })
        })
    }

    #[test]
    fn the_newest_file_is_loaded_unless_the_operator_has_replaced_one() {
        for (lines, appendonly, expected) in [
            ("newest aof", false, Some(DataFile::Aof)),
            ("newest aof", true, None),
            ("newest rdb", true, Some(DataFile::Rdb)),
            ("newest aof\nshutdown rdb aof", false, None),
            ("newest aof\nshutdown", false, Some(DataFile::Aof)),
            ("shutdown aof", false, Some(DataFile::Aof)),
            ("shutdown rdb", true, Some(DataFile::Rdb)),
            ("", false, None),
        ] {
            assert_eq!(choose(lines, appendonly, 1), expected, "{lines}, {appendonly}");
            assert_eq!(choose(lines, appendonly, 9), None, "{lines}, {appendonly}");
        }
    }
}
