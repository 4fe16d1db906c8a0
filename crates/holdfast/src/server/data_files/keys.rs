//! Checks whether persistence files contain any key; an empty server writes them too.

use std::io::ErrorKind;
use std::path::Path;
use store::aof::Manifest;
use store::keyspace::Keyspace;
use store::rdb::{Item, Reader, Settings};
use store::thresholds::Thresholds;

/// A file larger than this many bytes is assumed to contain keys.
const MAX_EMPTY_LEN: u64 = 4096;

/// Whether an RDB file contains keys.
pub(super) fn in_dump(path: &Path) -> bool {
    let holds = |bytes: &[u8]| {
        let settings = Settings::new(&Keyspace::new(1, false, [0; 16]), &Thresholds::default());
        let (mut reader, mut rest) = (Reader::checking(settings), bytes);
        loop {
            match reader.next(&mut rest) {
                Ok(Some(Item::Header { .. } | Item::Aux { .. })) => {}
                Ok(Some(Item::End { .. })) => return false,
                // Treat anything else, including corruption, as data to preserve.
                _ => return true,
            }
        }
    };
    holds_any(path, holds)
}

/// Whether an AOF contains keys. `file` is `appendfilename`.
pub(super) fn in_aof(dir: &Path, file: &str) -> bool {
    holds_any(&dir.join(format!("{file}.manifest")), |text| {
        let Ok(manifest) = Manifest::parse(text) else { return true };
        let base = manifest.base.iter().any(|part| in_dump(&dir.join(&part.name)));
        // Every command begins with `*`; annotations contain none.
        let commands = |path: &Path| holds_any(path, |bytes| bytes.contains(&b'*'));
        base || manifest.increments.iter().any(|part| commands(&dir.join(&part.name)))
    })
}

/// A missing file counts as empty, an unreadable one as containing keys.
fn holds_any(path: &Path, holds: impl Fn(&[u8]) -> bool) -> bool {
    match std::fs::metadata(path) {
        Err(error) => error.kind() != ErrorKind::NotFound,
        Ok(data) if data.len() > MAX_EMPTY_LEN => true,
        Ok(_) => std::fs::read(path).map_or(true, |bytes| holds(&bytes)),
    }
}
