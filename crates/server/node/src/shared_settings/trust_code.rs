//! The code with which an operator proves access to this server's files.
//!
//! A client's address proves nothing, because a proxy on the server's host makes every client look
//! local. The code is not logged, because a log has more readers, and may be turned off.

use crate::file_owner::FileOwner;
use config::Config;
use lossless::TextFile;
use machine::{FileError, FileOp, FileOutput, Instant, Out, Ticket};
use session::acl::password_hash;
use wire::proxied::{TRUST_NEEDS_CODE, trust_file_name};

pub(crate) struct TrustCode {
    /// `None` until a code is needed, and again when it has been used.
    code: Option<String>,
    file: TextFile,
    revision: u64,
}

fn submit(op: FileOp, out: &mut Out) -> Ticket {
    let op = match op {
        FileOp::Replace { path, data } => FileOp::ReplaceSecret { path, data },
        other => other,
    };
    FileOwner::TrustCode.submit(op, out)
}

impl TrustCode {
    pub(crate) fn new(config: &Config) -> Self {
        let path = config.pinned_path(&trust_file_name(config.main_port()));
        TrustCode { code: None, file: TextFile::new(path, submit), revision: 0 }
    }

    /// Creates a code, unless there is one.
    pub(crate) fn prepare(&mut self, generate: impl FnOnce() -> String) {
        if self.code.is_none() {
            self.code = Some(generate());
            self.revision += 1;
        }
    }

    /// Whether this is the code. It is valid only once.
    pub(crate) fn redeem(&mut self, given: &[u8]) -> bool {
        // The time of a comparison of the hashes reveals nothing about the code.
        self.code.take_if(|code| password_hash(code.as_bytes()) == password_hash(given)).is_some()
    }

    /// Returns the error that names the file. The file is written again, in case it was deleted.
    pub(crate) fn demand(&mut self) -> String {
        self.revision += 1;
        format!("{TRUST_NEEDS_CODE}{}", wire::words::one_line(self.file.path()))
    }

    /// Writes the file if that is due.
    pub(crate) fn save(&mut self, now: Instant, out: &mut Out) {
        if let Some(code) = &self.code {
            self.file.save(self.revision, &format_args!("{code}\n"), now, out);
        }
    }

    pub(crate) fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Instant,
        out: &mut Out,
    ) {
        self.file.done(ticket, result, now, out);
    }
}
