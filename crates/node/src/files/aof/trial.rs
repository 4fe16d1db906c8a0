//! Whether there can be an append-only file: tried before CONFIG SET turns it on. Who hears that it
//! is on relies on it, so what would keep every base from being written has to be known before.

use super::chain::{Chain, Step};
use super::make_increment;
use crate::config::{self, Change};
use crate::file_owner::FileOwner;
use machine::{ConnId, FileError, FileOp, FileOutput, Out, Ticket};

/// Those under way.
#[derive(Default)]
pub(crate) struct Trials(Vec<Trial>);

struct Trial {
    conn: ConnId,
    changes: Vec<Change>,
    chain: Chain,
    /// A file that is made to see whether one can be; none if the directory is changed.
    path: Option<String>,
}

/// The end of one.
pub(crate) struct Tried {
    /// Who wants these settings.
    pub(crate) conn: ConnId,
    pub(crate) changes: Vec<Change>,
    /// It has changed the directory, or has failed to.
    pub(crate) is_for_dir: bool,
    /// Why there can be no file.
    pub(crate) failed: Option<String>,
}

impl Trials {
    /// Begins one for a client that wants these settings.
    pub(crate) fn begin(
        &mut self,
        (conn, changes): (ConnId, Vec<Change>),
        config: &config::Aof,
        out: &mut Out,
    ) {
        let path = config.path(&format!("temp-{}.incr", config.filename));
        let folder = FileOp::MakeFolder { path: config.folder.clone() };
        let chain =
            Chain::new(FileOwner::DirectoryTrial, [folder, make_increment(path.clone())], out);
        self.0.push(Trial { conn, changes, chain, path: Some(path) });
    }

    /// Changes the working directory for a client that wants these settings.
    pub(crate) fn enter(&mut self, asked: (ConnId, Vec<Change>), path: String, out: &mut Out) {
        let (conn, changes) = asked;
        let chain = Chain::new(FileOwner::DirectoryTrial, [FileOp::EnterFolder { path }], out);
        self.0.push(Trial { conn, changes, chain, path: None });
    }

    /// Takes the end of a file operation: the trial that has ended with it, if one has.
    pub(crate) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> Option<Tried> {
        let mut steps = self.0.iter_mut().map(|trial| trial.chain.step(ticket, result, out));
        let (at, step) =
            steps.by_ref().enumerate().find(|(_, step)| !matches!(step, Step::Foreign))?;
        let failed = match step {
            Step::Foreign | Step::Going => return None,
            Step::Done(_) => None,
            // For a directory Redis gives the system's words alone.
            Step::Failed(_) if self.0[at].path.is_none() => {
                result.as_ref().err().map(FileError::to_string)
            }
            Step::Failed(why) => Some(why),
        };
        let Trial { conn, changes, path, .. } = self.0.remove(at);
        let is_for_dir = path.is_none();
        if let Some(path) = path.filter(|_| failed.is_none()) {
            FileOwner::DirectoryTrial.submit(FileOp::Remove { path }, out);
        }
        Some(Tried { conn, changes, is_for_dir, failed })
    }

    /// Whose connection is over hears nothing; what it wanted still happens.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        for trial in self.0.iter_mut().filter(|trial| trial.conn == conn) {
            trial.conn = ConnId(u32::MAX);
        }
    }
}
