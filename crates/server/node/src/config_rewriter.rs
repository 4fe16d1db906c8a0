//! The file operations of CONFIG REWRITE: read the file, then replace it atomically.

use crate::file_owner::FileOwner;
use config::{Config, Extent, rewrite};
use machine::{
    ConnId, FileError, FileErrorKind, FileId, FileOp, FileOutput, Instant, Level, OpenMode, Out,
    Span, Ticket,
};

/// How long a Sentinel may take to notice a promotion that it has not requested directly.
const SENTINEL_DELAY: Span = Span::millis(500);

/// The rewrite in progress, and the one that is queued after it.
#[derive(Default)]
pub(crate) struct ConfigRewriter {
    step: Option<Step>,
    next: Option<RewriteRequest>,
    /// Until when a Sentinel is expected to request one.
    expected_until: Instant,
    /// [`Config::is_asynchronous_primary`], of the configuration that the next process reads.
    starts_asynchronous_primary: bool,
}

/// A requested rewrite.
struct RewriteRequest {
    /// The clients that wait for the result. A transaction has been answered already.
    conns: Vec<ConnId>,
    path: String,
    extent: Extent,
}

struct Step {
    conns: Vec<ConnId>,
    file: FileId,
    extent: Extent,
    ticket: Ticket,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Open,
    Read,
    Replace { is_asynchronous_primary: bool },
}

impl ConfigRewriter {
    /// `config`: what the process has started with.
    pub(crate) fn new(config: &Config) -> Self {
        let starts_asynchronous_primary = config.is_asynchronous_primary();
        ConfigRewriter { starts_asynchronous_primary, ..ConfigRewriter::default() }
    }

    /// This server has been promoted, and a Sentinel is about to have it save that.
    pub(crate) fn expect_request(&mut self, now: Instant) {
        self.expected_until = now + SENTINEL_DELAY;
    }

    /// Whether an exit now would leave an outdated file.
    pub(crate) fn is_pending(&self, now: Instant) -> bool {
        self.step.is_some() || now < self.expected_until
    }

    /// Whether a restart in an empty directory would give a primary outside lossless mode.
    pub(crate) fn starts_asynchronous_primary(&self) -> bool {
        self.starts_asynchronous_primary
    }

    /// Starts a rewrite. If one is in progress it may miss recent changes, so all new requests
    /// share one more rewrite after it.
    pub(crate) fn begin(
        &mut self,
        conn: Option<ConnId>,
        file: FileId,
        path: String,
        extent: Extent,
        out: &mut Out,
    ) {
        self.expected_until = Instant(0);
        let mut request =
            self.next.take().unwrap_or(RewriteRequest { conns: Vec::new(), path, extent });
        request.conns.extend(conn);
        if extent == Extent::All {
            request.extent = extent;
        }
        match self.step {
            Some(_) => self.next = Some(request),
            None => self.open(request, file, out),
        }
    }

    fn open(&mut self, request: RewriteRequest, file: FileId, out: &mut Out) {
        let RewriteRequest { conns, path, extent } = request;
        let ticket =
            FileOwner::ConfigRewrite.submit(FileOp::Open { file, path, mode: OpenMode::Read }, out);
        self.step = Some(Step { conns, file, extent, ticket, stage: Stage::Open });
    }

    /// Handles the completion of a file operation. When the rewrite ends, returns the waiting
    /// clients and their reply.
    pub(crate) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        settings: impl FnOnce() -> Config,
        out: &mut Out,
    ) -> Option<(Vec<ConnId>, String)> {
        let mut step = self.step.take_if(|step| step.ticket == ticket)?;
        let file = step.file;
        let text = match (step.stage, result) {
            (Stage::Open, Ok(FileOutput::Opened { len })) if *len > wire::text_file::MAX_BYTES => {
                FileOwner::ConfigRewrite.submit(FileOp::Close { file }, out);
                return Some(self.end(step, Err(wire::text_file::TOO_LARGE), out));
            }
            (Stage::Open, Ok(FileOutput::Opened { len })) => {
                // Read beyond the known size, in case the file has grown.
                let len = *len as usize + (64 << 10);
                step.stage = Stage::Read;
                step.ticket = FileOwner::ConfigRewrite.submit(FileOp::Read { file, len }, out);
                self.step = Some(step);
                return None;
            }
            // The file was deleted: create a new one.
            (Stage::Open, Err(error)) if error.kind == FileErrorKind::NotFound => Vec::new(),
            (Stage::Read, Ok(FileOutput::Bytes(bytes))) => {
                FileOwner::ConfigRewrite.submit(FileOp::Close { file }, out);
                bytes.clone()
            }
            (Stage::Replace { is_asynchronous_primary }, Ok(_)) => {
                self.starts_asynchronous_primary = is_asynchronous_primary;
                return Some(self.end(step, Ok(()), out));
            }
            (stage, Err(error)) => {
                if stage == Stage::Read {
                    FileOwner::ConfigRewrite.submit(FileOp::Close { file }, out);
                }
                return Some(self.end(step, Err(&error.text), out));
            }
            (_, Ok(_)) => return Some(self.end(step, Err("unreadable"), out)),
        };
        let settings = settings();
        let data = rewrite(&settings, &text, step.extent);
        step.stage = Stage::Replace { is_asynchronous_primary: settings.is_asynchronous_primary() };
        step.ticket = FileOwner::ConfigRewrite
            .submit(FileOp::Replace { path: settings.process.source.path, data }, out);
        self.step = Some(step);
        None
    }

    /// Finishes a rewrite, and starts the queued one.
    fn end(
        &mut self,
        step: Step,
        result: Result<(), &str>,
        out: &mut Out,
    ) -> (Vec<ConnId>, String) {
        if let Some(request) = self.next.take() {
            self.open(request, step.file, out);
        }
        (step.conns, report(result, out))
    }

    /// Forgets a closed connection, whose ID may be reused.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        let step = self.step.as_mut().map(|step| &mut step.conns);
        let next = self.next.as_mut().map(|request| &mut request.conns);
        for conns in step.into_iter().chain(next) {
            conns.retain(|other| *other != conn);
        }
    }
}

/// Logs the result, and returns the reply.
fn report(result: Result<(), &str>, out: &mut Out) -> String {
    match result {
        Ok(()) => {
            out.log(Level::Notice, format_args!("CONFIG REWRITE executed with success."));
            String::from("+OK\r\n")
        }
        Err(why) => {
            out.log(Level::Warning, format_args!("CONFIG REWRITE failed: {why}"));
            format!("-ERR Rewriting config file: {why}\r\n")
        }
    }
}
