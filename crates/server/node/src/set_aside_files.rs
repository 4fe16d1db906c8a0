//! The files that wait for an operator: copies of replaced data, and files that were damaged.

use crate::statistics::Field;

/// The most files that INFO names.
const MAX_SHOWN: usize = 20;

/// The paths of these files. The process looks for them, because an operator may delete one at any
/// time, and sends this message to the node when they have changed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SetAsideFiles(pub Vec<String>);

impl SetAsideFiles {
    /// Whether a file in `dir` or in the AOF's directory is one of them.
    pub fn includes(name: &str, dbfilename: &str) -> bool {
        let stem = dbfilename.strip_suffix(".rdb").unwrap_or(dbfilename);
        let is_copy = name
            .strip_prefix(stem)
            .is_some_and(|rest| rest.starts_with("-kept-") || rest.starts_with("-discarded-"));
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        is_copy || matches!(extension, "damaged" | "lost") || extension.starts_with("damaged-")
    }

    pub(crate) fn info(&self, field: &mut Field<'_>) {
        for (index, path) in self.0.iter().take(MAX_SHOWN).enumerate() {
            field(&format!("set_aside_file{index}"), path);
        }
    }
}
