//! Renames the files of a server that is to start without them, by appending `.damaged-TIME`.

use crate::file_owner::FileOwner;
use machine::{FileError, FileErrorKind, FileOp, FileOutput, Level, Now, Out, Ticket};
use std::collections::VecDeque;

/// The files to rename, one at a time and in order. Any of them may be missing.
pub(crate) struct SetAside {
    /// The directory and the name of an AOF whose files have not been listed yet. Other servers
    /// may have theirs in the same directory.
    aof: Option<(String, String)>,
    paths: VecDeque<String>,
    suffix: String,
    pending: Option<Ticket>,
}

impl SetAside {
    /// The files of the AOF are renamed before `paths`.
    pub(crate) fn new(aof: Option<&config::Aof>, paths: Vec<String>) -> Self {
        let aof = aof.map(|aof| (aof.dirname.clone(), aof.filename.clone()));
        SetAside { aof, paths: paths.into(), suffix: String::new(), pending: None }
    }

    pub(crate) fn has_begun(&self) -> bool {
        !self.suffix.is_empty()
    }

    pub(crate) fn awaits(&self, ticket: Ticket) -> bool {
        self.pending == Some(ticket)
    }

    pub(crate) fn begin(&mut self, now: Now, out: &mut Out) {
        self.suffix = format!(".damaged-{}", now.wall.secs());
        let text = "Other servers have the data. Renaming the files that this server cannot use. \
                    Delete them when they are no longer needed";
        out.log(Level::Warning, format_args!("{text}"));
        self.submit_next(out);
    }

    /// Handles the completion of its operation. Returns whether all files have been renamed.
    pub(crate) fn on_file_done(
        &mut self,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> Result<bool, FileError> {
        match (self.aof.take(), result) {
            (_, Err(error)) if error.kind != FileErrorKind::NotFound => return Err(error.clone()),
            (Some((directory, aof_name)), Ok(FileOutput::Names(names))) => {
                // The manifest sorts last, so an interruption leaves an AOF that cannot be loaded.
                for name in names.iter().rev().filter(|name| is_part_of_aof(name, &aof_name)) {
                    self.paths.push_front(format!("{directory}/{name}"));
                }
            }
            (Some(_), _) => {}
            (None, _) => {
                if let Some(path) = self.paths.pop_front().filter(|_| result.is_ok()) {
                    let suffix = &self.suffix;
                    out.log(Level::Warning, format_args!("Renamed '{path}' to '{path}{suffix}'"));
                }
            }
        }
        self.submit_next(out);
        Ok(self.pending.is_none())
    }

    fn submit_next(&mut self, out: &mut Out) {
        let op = match &self.aof {
            Some((directory, _)) => Some(FileOp::List { path: directory.clone() }),
            None => self.paths.front().map(|path| FileOp::Rename {
                from: path.clone(),
                to: format!("{path}{}", self.suffix),
            }),
        };
        self.pending = op.map(|op| FileOwner::Loading.submit(op, out));
    }
}

fn is_part_of_aof(file: &str, aof_name: &str) -> bool {
    let Some(rest) = file.strip_prefix(aof_name) else { return false };
    match rest.split('.').collect::<Vec<_>>()[..] {
        // A base file that was upgraded from a single-file AOF keeps its name.
        [""] | ["", "manifest"] => true,
        ["", number, "base" | "incr", "aof" | "rdb"] => number.parse::<u64>().is_ok(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_other_servers_and_renamed_files_are_left_alone() {
        for own in ["a.aof", "a.aof.manifest", "a.aof.12.base.rdb", "a.aof.1.incr.aof"] {
            assert!(is_part_of_aof(own, "a.aof"), "{own}");
        }
        for other in ["b.aof.manifest", "a.aof2", "a.aof.2.manifest", "a.aof.manifest.damaged-1"] {
            assert!(!is_part_of_aof(other, "a.aof"), "{other}");
        }
    }
}
