//! Finds the files that make up the AOF at startup.

use super::op_sequence::{OpSequence, Step};
use super::write_back::WriteBack;

use crate::file_owner::FileOwner;
use machine::{FileError, FileErrorKind, FileId, FileOp, FileOutput, Level, OpenMode, Out, Ticket};
use store::aof::{AofFile, Manifest, ManifestError};

/// The size limit of a manifest.
const MAX_MANIFEST_LEN: usize = 16 << 20;

/// How many characters of an invalid manifest line an error quotes.
const MAX_QUOTED_CHARS: usize = 80;

/// A search for existing AOF files.
pub(super) struct Discovery {
    file: FileId,
    stage: Stage,
    /// Only read the manifest; do not move any file.
    names_only: bool,
    /// The base files and incremental files in the AOF directory, in the order of their numbers.
    bases: Vec<AofFile>,
    increments: Vec<AofFile>,
}

enum Stage {
    /// Listing the AOF directory.
    Listing(Ticket),
    /// Opening and reading the manifest.
    Manifest(Ticket),
    /// The manifest lists only the pre-7.0 single file: checking that it is in the AOF directory.
    Inside(Ticket, Manifest),
    /// There is no manifest: looking for a pre-7.0 single-file AOF.
    Single(Ticket),
    /// There is no single file either: looking for an incremental file that no manifest lists.
    Orphan(Ticket),
    /// Renaming that file.
    Moving(OpSequence),
}

impl Stage {
    /// The path of the file that is looked for.
    fn path(&self, config: &config::Aof) -> String {
        match self {
            Stage::Listing(_) => config.dirname.clone(),
            Stage::Single(_) => config.filename.clone(),
            Stage::Inside(..) => config.path(&config.filename),
            Stage::Manifest(_) | Stage::Orphan(_) | Stage::Moving(..) => config.manifest(),
        }
    }
}

/// The result of a search step.
pub(super) enum Discovered {
    /// The file operation does not belong to the search.
    Foreign,
    Pending,
    /// The directory has been listed, and the search goes on.
    Listed(WriteBack),
    /// No append-only file.
    Nothing,
    /// The files of this manifest.
    Parts(Manifest),
    /// The files that a lost manifest must have listed.
    Unlisted(Manifest),
    /// A pre-7.0 single-file AOF outside the AOF directory, and the manifest that will list it.
    Single(Manifest),
    /// The manifest is invalid, or is missing and cannot be rebuilt.
    Damaged(String),
    Failed(String),
}

impl Discovery {
    pub(super) fn new(file: FileId, config: &config::Aof, out: &mut Out) -> Self {
        let ticket = FileOwner::Aof.submit(FileOp::List { path: config.dirname.clone() }, out);
        Discovery::at(Stage::Listing(ticket), file, false)
    }

    /// Starts a search that only finds the file names in use, when the dataset is already in
    /// memory.
    pub(super) fn names(file: FileId, config: &config::Aof, out: &mut Out) -> Self {
        Discovery::at(open_manifest(file, config, out), file, true)
    }

    fn at(stage: Stage, file: FileId, names_only: bool) -> Self {
        Discovery { file, stage, names_only, bases: Vec::new(), increments: Vec::new() }
    }

    /// Handles a completed file operation.
    pub(super) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        config: &config::Aof,
        out: &mut Out,
    ) -> Discovered {
        let file = self.file;
        match (&mut self.stage, result) {
            (Stage::Moving(chain), _) => match chain.step(ticket, result, out) {
                Step::Foreign => Discovered::Foreign,
                Step::Pending => Discovered::Pending,
                Step::Done(_) => Discovered::Nothing,
                Step::Failed(why) => Discovered::Failed(why),
            },
            (
                Stage::Listing(awaited)
                | Stage::Manifest(awaited)
                | Stage::Single(awaited)
                | Stage::Orphan(awaited)
                | Stage::Inside(awaited, _),
                _,
            ) if *awaited != ticket => Discovered::Foreign,
            (Stage::Listing(_), Ok(FileOutput::Names(names))) => self.listed(names, config, out),
            // Opening the manifest shows whether an error matters.
            (Stage::Listing(_), _) => self.listed(&[], config, out),
            (Stage::Manifest(_), Ok(FileOutput::Opened { len })) => self.read(*len, config, out),
            (Stage::Manifest(_), Ok(FileOutput::Bytes(bytes))) => {
                FileOwner::Aof.submit(FileOp::Close { file }, out);
                match Manifest::parse(bytes) {
                    Ok(manifest) => self.found(manifest, config, out),
                    Err(flaw) => Discovered::Damaged(manifest_error(flaw, config)),
                }
            }
            (Stage::Manifest(_), Err(_)) if self.names_only => Discovered::Nothing,
            (Stage::Manifest(_), Err(error)) if error.kind == FileErrorKind::NotFound => {
                let (path, mode) = (config.filename.clone(), OpenMode::Read);
                self.stage =
                    Stage::Single(FileOwner::Aof.submit(FileOp::Open { file, path, mode }, out));
                Discovered::Pending
            }
            (Stage::Inside(_, manifest), Ok(_)) => {
                FileOwner::Aof.submit(FileOp::Close { file }, out);
                Discovered::Parts(std::mem::take(manifest))
            }
            (Stage::Inside(_, manifest), Err(error)) if error.kind == FileErrorKind::NotFound => {
                // The manifest is written before the file is moved.
                Discovered::Single(std::mem::take(manifest))
            }
            (Stage::Single(_), Ok(_)) => {
                FileOwner::Aof.submit(FileOp::Close { file }, out);
                let base = Some(AofFile { name: config.filename.clone(), seq: 1 });
                Discovered::Single(Manifest { base, ..Manifest::default() })
            }
            (Stage::Single(_), Err(error)) if error.kind == FileErrorKind::NotFound => {
                self.look_for_orphan(config, out)
            }
            (Stage::Orphan(_), result) => self.handle_orphan(result.as_ref().ok(), config, out),
            (stage, Err(error)) => {
                Discovered::Failed(format!("cannot read {}: {error}", stage.path(config)))
            }
            (
                Stage::Manifest(_),
                Ok(FileOutput::Done | FileOutput::Names(_) | FileOutput::Metadata { .. }),
            ) => Discovered::Pending,
        }
    }

    fn listed(&mut self, names: &[String], config: &config::Aof, out: &mut Out) -> Discovered {
        self.bases = numbered_files(names, &[".base.rdb", ".base.aof"], config);
        self.increments = numbered_files(names, &[".incr.aof"], config);
        self.stage = open_manifest(self.file, config, out);
        Discovered::Listed(WriteBack::new(names, config))
    }

    /// Reads the manifest, unless it is too long: a part of it could be valid, and lack files.
    fn read(&mut self, len: u64, config: &config::Aof, out: &mut Out) -> Discovered {
        let file = self.file;
        if len > MAX_MANIFEST_LEN as u64 {
            FileOwner::Aof.submit(FileOp::Close { file }, out);
            return Discovered::Damaged(format!("{} is larger than 16 MiB", config.manifest()));
        }
        let read = FileOp::Read { file, len: MAX_MANIFEST_LEN };
        self.stage = Stage::Manifest(FileOwner::Aof.submit(read, out));
        Discovered::Pending
    }

    /// Handles a parsed manifest. One that lists only the single file may have been written before
    /// that file was moved.
    fn found(&mut self, manifest: Manifest, config: &config::Aof, out: &mut Out) -> Discovered {
        let single = manifest.base.as_ref().is_some_and(|base| base.name == config.filename);
        let to_move = single && manifest.increments.is_empty() && !self.names_only;
        match (manifest.is_empty(), to_move) {
            (true, _) if self.names_only => Discovered::Nothing,
            // It has only comments or history entries.
            (true, _) => self.look_for_orphan(config, out),
            (false, true) => {
                let (path, mode) = (config.path(&config.filename), OpenMode::Read);
                let ticket =
                    FileOwner::Aof.submit(FileOp::Open { file: self.file, path, mode }, out);
                self.stage = Stage::Inside(ticket, manifest);
                Discovered::Pending
            }
            (false, false) => Discovered::Parts(manifest),
        }
    }

    /// Decides what the files in the directory are, when no manifest lists any data. A base gets
    /// its name only when it is complete, so the server must not start without it.
    fn look_for_orphan(&mut self, config: &config::Aof, out: &mut Out) -> Discovered {
        match (&self.bases[..], &self.increments[..]) {
            ([], []) => Discovered::Nothing,
            ([], [.., last]) => {
                let (path, mode) = (config.path(&last.name), OpenMode::Read);
                let open = FileOp::Open { file: self.file, path, mode };
                self.stage = Stage::Orphan(FileOwner::Aof.submit(open, out));
                Discovered::Pending
            }
            // A crash while the first AOF is created leaves these too, so they need no operator.
            ([base], [_]) | ([base @ AofFile { seq: 1, .. }], []) => {
                let (path, name) = (config.manifest(), &base.name);
                let text = format_args!("{path} is missing or empty: rebuilding it for {name}");
                out.log(Level::Warning, text);
                let (base, increments) = (Some(base.clone()), self.increments.clone());
                Discovered::Unlisted(Manifest { base, increments, history: Vec::new() })
            }
            // The names do not show which incremental files a base already contains.
            _ => missing_manifest(config),
        }
    }

    /// Handles the last incremental file of a directory that has no base. The first such file is
    /// left by a process that died while it enabled the AOF. It is kept as `*.lost`.
    fn handle_orphan(
        &mut self,
        increment: Option<&FileOutput>,
        config: &config::Aof,
        out: &mut Out,
    ) -> Discovered {
        if increment.is_some() {
            FileOwner::Aof.submit(FileOp::Close { file: self.file }, out);
        }
        if !matches!(increment, Some(FileOutput::Opened { len: 1.. })) {
            return Discovered::Nothing;
        }
        let [AofFile { name, seq: 1 }] = &self.increments[..] else {
            return missing_manifest(config);
        };
        let (from, manifest) = (config.path(name), config.manifest());
        let to = format!("{from}.lost");
        out.log(
            Level::Warning,
            format_args!(
                "AOF file {from} has data but is not listed in {manifest}; renaming it to {to}"
            ),
        );
        let rename = [FileOp::Rename { from, to }];
        self.stage = Stage::Moving(OpSequence::new(FileOwner::Aof, rename, out));
        Discovered::Pending
    }
}

fn open_manifest(file: FileId, config: &config::Aof, out: &mut Out) -> Stage {
    let open = FileOp::Open { file, path: config.manifest(), mode: OpenMode::Read };
    Stage::Manifest(FileOwner::Aof.submit(open, out))
}

/// The files of this AOF that have one of these suffixes, in the order of their numbers.
fn numbered_files(names: &[String], suffixes: &[&str], config: &config::Aof) -> Vec<AofFile> {
    let parse = |name: &String| {
        let rest = name.strip_prefix(&config.filename)?.strip_prefix('.')?;
        let seq = suffixes.iter().find_map(|suffix| rest.strip_suffix(suffix))?.parse().ok()?;
        Some(AofFile { name: name.clone(), seq })
    };
    let mut files: Vec<AofFile> = names.iter().filter_map(parse).collect();
    files.sort_by_key(|file| file.seq);
    files
}

fn missing_manifest(config: &config::Aof) -> Discovered {
    let flaw = ManifestError { line: None, why: "The manifest is missing, or lists no file" };
    Discovered::Damaged(manifest_error(flaw, config))
}

/// Describes a manifest error and how to rebuild the manifest from the file names. Starting without
/// a manifest would reuse those names for new files.
fn manifest_error(flaw: ManifestError, config: &config::Aof) -> String {
    let (path, dir, name) = (config.manifest(), &config.dirname, &config.filename);
    let location = flaw.line.map_or_else(String::new, |(number, line)| {
        let shown: String = line.chars().take(MAX_QUOTED_CHARS).collect();
        format!(", line {number}, '{}'", shown.escape_debug())
    });
    format!(
        "{path}{location}: {}. The data is in the other files of {dir}: leave them there. Restore \
         the manifest from a backup, or recreate it with one line for the base file and one for \
         each incremental file, in order, for example: 'file {name}.1.base.rdb seq 1 type b', \
         'file {name}.1.incr.aof seq 1 type i'",
        flaw.why
    )
}
