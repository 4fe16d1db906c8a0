//! File system checks for CONFIG SET `appendonly` and `dir`.
//!
//! A client relies on the AOF once CONFIG SET replies OK, so a directory that cannot be written
//! must be detected before the reply.

use super::create_incr_file;
use super::op_sequence::{OpSequence, Step};
use crate::file_owner::FileOwner;
use config::{Change, ConfigSet};
use machine::{ConnId, FileError, FileOp, FileOutput, Out, Ticket};

/// The checks in progress.
#[derive(Default)]
pub(crate) struct DirChecks(Vec<DirCheck>);

struct DirCheck {
    conn: ConnId,
    changes: Vec<Change>,
    chain: OpSequence,
    /// The test file, or `None` if the working directory is being changed.
    path: Option<String>,
}

/// The result of a check.
pub(crate) struct DirCheckResult {
    /// The client that sent CONFIG SET.
    pub(crate) conn: ConnId,
    pub(crate) changes: Vec<Change>,
    /// It was an attempt to change the working directory.
    pub(crate) is_for_dir: bool,
    /// The error, if the check failed.
    pub(crate) failed: Option<String>,
}

impl DirChecks {
    /// Starts checking that files can be created in the AOF directory.
    pub(crate) fn begin(
        &mut self,
        (conn, changes): ConfigSet,
        config: &config::Aof,
        out: &mut Out,
    ) {
        let path = config.path(&format!("temp-{}.incr", config.filename));
        let create_dir = FileOp::CreateDir { path: config.dirname.clone() };
        let chain = OpSequence::new(
            FileOwner::DirectoryTrial,
            [create_dir, create_incr_file(path.clone())],
            out,
        );
        self.0.push(DirCheck { conn, changes, chain, path: Some(path) });
    }

    /// Starts changing the working directory.
    pub(crate) fn enter(&mut self, asked: ConfigSet, path: String, out: &mut Out) {
        let (conn, changes) = asked;
        let chain = OpSequence::new(FileOwner::DirectoryTrial, [FileOp::ChangeDir { path }], out);
        self.0.push(DirCheck { conn, changes, chain, path: None });
    }

    /// Handles a completed file operation. Returns the result if it finished a check.
    pub(crate) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> Option<DirCheckResult> {
        let mut steps = self.0.iter_mut().map(|trial| trial.chain.step(ticket, result, out));
        let (at, step) =
            steps.by_ref().enumerate().find(|(_, step)| !matches!(step, Step::Foreign))?;
        let failed = match step {
            Step::Foreign | Step::Pending => return None,
            Step::Done(_) => None,
            // For `dir`, Redis reports only the OS error.
            Step::Failed(_) if self.0[at].path.is_none() => {
                result.as_ref().err().map(FileError::to_string)
            }
            Step::Failed(why) => Some(why),
        };
        let DirCheck { conn, changes, path, .. } = self.0.remove(at);
        let is_for_dir = path.is_none();
        if let Some(path) = path.filter(|_| failed.is_none()) {
            FileOwner::DirectoryTrial.submit(FileOp::Remove { path }, out);
        }
        Some(DirCheckResult { conn, changes, is_for_dir, failed })
    }

    /// Detaches a closed connection. Its configuration change still takes effect.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        for trial in self.0.iter_mut().filter(|trial| trial.conn == conn) {
            trial.conn = ConnId(u32::MAX);
        }
    }
}
