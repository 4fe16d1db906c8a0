//! Removes the temporary files of a killed server, which can be as large as the dataset.
//!
//! Their names contain the pid recorded in the lock file and the data name that this server now
//! holds, so only files of a previous lock holder are removed.

use config::Config;
use std::fs;
use std::path::{Path, PathBuf};

/// Removes the temporary files of `pid` from the data and AOF directories and returns their paths.
pub(super) fn remove(dir: &Path, config: &Config, pid: u32) -> Vec<PathBuf> {
    let dump = config.temporary_dump("", pid);
    let empty = format!("{}.{pid}.tmp", config.dbfilename);
    let dumps = files(dir, |file| is_dump(file, &dump) || file == empty);
    let log = &config.aof;
    let parts = files(&dir.join(&log.dirname), |file| is_part(file, &log.filename, pid));
    dumps.into_iter().chain(parts).filter(|path| fs::remove_file(path).is_ok()).collect()
}

fn files(dir: &Path, is_wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let wanted = entries.filter(|entry| {
        entry.file_name().to_str().is_some_and(&is_wanted)
            && entry.file_type().is_ok_and(|kind| kind.is_file())
    });
    wanted.map(|entry| entry.path()).collect()
}

/// Matches a temporary RDB file. One received from a primary has a numeric timestamp prefix.
fn is_dump(file: &str, dump: &str) -> bool {
    let both = file.strip_prefix("temp-").zip(dump.strip_prefix("temp-"));
    let when = both.and_then(|(file, dump)| file.strip_suffix(dump));
    when.is_some_and(|when| {
        (when.is_empty() || when.ends_with('.'))
            && when.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
    })
}

/// Matches a temporary manifest or other temporary file of the AOF named `log`.
fn is_part(file: &str, log: &str, pid: u32) -> bool {
    let rest = file.strip_prefix(log).and_then(|rest| rest.strip_prefix('.'));
    rest.is_some_and(|rest| rest.ends_with(&format!(".{pid}.tmp")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_temporary_files_of_that_process_are_removed() {
        let mut config = Config::default();
        for (dump, end) in [("dump.rdb", "rdb"), ("other.rdb", "other.rdb")] {
            config.dbfilename = dump.into();
            let dir = tempfile::tempdir().expect("a directory");
            fs::create_dir(dir.path().join("appendonlydir")).expect("a directory");
            let gone = [
                format!("temp-77.{end}"),
                format!("temp-1700000000.5.77.{end}"),
                format!("{dump}.77.tmp"),
                "appendonlydir/appendonly.aof.manifest.77.tmp".into(),
                "appendonlydir/appendonly.aof.2.base.rdb.77.tmp".into(),
            ];
            let kept = [
                dump.into(),
                format!("temp-177.{end}"),
                format!("temp-mine.77.{end}"),
                format!("temp-77.{end}.old"),
                format!("77.{end}"),
                "temp-77.third.rdb".into(),
                "appendonlydir/appendonly.aof.manifest".into(),
                "appendonlydir/appendonly.aof.manifest.177.tmp".into(),
                "appendonlydir/second.aof.manifest.77.tmp".into(),
            ];
            for name in gone.iter().chain(&kept) {
                fs::write(dir.path().join(name), "x").expect("a file");
            }
            assert_eq!(remove(dir.path(), &config, 77).len(), gone.len());
            assert!(gone.iter().all(|name| !dir.path().join(name).exists()));
            assert!(kept.iter().all(|name| dir.path().join(name).exists()));
        }
    }
}
