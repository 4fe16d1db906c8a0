//! Stores the segments on a thread of its own, so that the replication streams are still read while
//! the location is slow or down. Segments wait in a temporary file meanwhile.

use super::stop::Stop;
use super::{Follower, note};
use crate::segment::Header;
use crate::{Error, Result};
use object_storage::SpillBuffer;
use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Beyond this size, the temporary file leaves a tenth of its disk free. A server may use it too.
const SMALL_SPOOL: u64 = 64 << 20;

struct Job {
    header: Header,
    /// See [`State::confirmed`](super::State::confirmed).
    confirmed: Option<u64>,
    bytes: Bytes,
}

enum Bytes {
    Held(SpillBuffer),
    Spooled(Arc<File>, Range<u64>),
}

pub(super) struct Uploader {
    jobs: Sender<Job>,
    results: Receiver<Result<()>>,
    /// The jobs whose results have not been received.
    pending: usize,
    /// The file of the waiting segments, and its length.
    spool: Option<(Arc<File>, u64)>,
    /// Postponed while any job is pending.
    stop: Stop,
}

impl Uploader {
    pub(super) fn spawn(follower: Arc<Follower>, stop: Stop) -> Self {
        let ((jobs, queue), (done, results)) = (mpsc::channel(), mpsc::channel());
        std::thread::spawn(move || {
            for job in queue {
                let result = upload(&follower, job);
                // No segment may follow one that is missing.
                let has_failed = result.is_err();
                if done.send(result).is_err() || has_failed {
                    return;
                }
            }
        });
        Uploader { jobs, results, pending: 0, spool: None, stop }
    }

    /// Whether all segments have been stored. Fails if one never will be.
    pub(super) fn is_idle(&mut self) -> Result<bool> {
        while let Ok(result) = self.results.try_recv() {
            self.complete(result)?;
        }
        Ok(self.pending == 0)
    }

    /// Waits until all segments have been stored.
    pub(super) fn flush(&mut self) -> Result<()> {
        while self.pending > 0 {
            self.complete(self.results.recv().expect("a failed job has a result"))?;
        }
        Ok(())
    }

    /// Whether a signal has arrived while segments were waiting.
    pub(super) fn is_stopping(&self) -> bool {
        self.stop.is_requested()
    }

    /// Ends the process once all segments have been stored.
    pub(super) fn flush_and_exit(&mut self) -> Result<Infallible> {
        note(format_args!("Storing the last writes. A second signal discards them"));
        self.flush()?;
        std::process::exit(0)
    }

    fn complete(&mut self, result: Result<()>) -> Result<()> {
        self.pending -= 1;
        self.spool.take_if(|_| self.pending == 0);
        self.stop.set_postponed(self.pending > 0);
        result
    }

    pub(super) fn send(
        &mut self,
        header: Header,
        confirmed: Option<u64>,
        bytes: SpillBuffer,
    ) -> Result<()> {
        let spooled = if self.is_idle()? { None } else { Some(self.spool(&bytes)) };
        let bytes = match spooled {
            None => Bytes::Held(bytes),
            Some(Ok(spooled)) => spooled,
            Some(Err(error)) => {
                let why = client::reason(&error);
                note(format_args!("The log pauses until the location works. TMPDIR: {why}"));
                self.flush()?;
                Bytes::Held(bytes)
            }
        };
        self.pending += 1;
        self.stop.set_postponed(true);
        // If the thread has ended, its last result has the cause.
        let _ = self.jobs.send(Job { header, confirmed, bytes });
        Ok(())
    }

    fn spool(&mut self, bytes: &[u8]) -> io::Result<Bytes> {
        let (file, len) = match &mut self.spool {
            Some(spool) => spool,
            none => {
                note(format_args!("The location is slow or down, so the writes wait in TMPDIR"));
                none.insert((Arc::new(tempfile::tempfile()?), 0))
            }
        };
        let disk = rustix::fs::fstatvfs(&**file)?;
        if *len > SMALL_SPOOL && disk.f_bavail < disk.f_blocks / 10 {
            return Err(io::Error::other("less than a tenth of its disk is free"));
        }
        file.write_all_at(bytes, *len)?;
        let start = std::mem::replace(len, *len + bytes.len() as u64);
        Ok(Bytes::Spooled(Arc::clone(file), start..*len))
    }
}

impl Bytes {
    fn load(self) -> io::Result<SpillBuffer> {
        let (file, range) = match self {
            Bytes::Held(bytes) => return Ok(bytes),
            Bytes::Spooled(file, range) => (file, range),
        };
        let (mut bytes, mut chunk) = (SpillBuffer::default(), vec![0; 1 << 20]);
        for start in range.clone().step_by(chunk.len()) {
            let len = chunk.len().min((range.end - start) as usize);
            file.read_exact_at(&mut chunk[..len], start)?;
            bytes.extend_from_slice(&chunk[..len]);
        }
        Ok(bytes)
    }
}

/// Repeats the upload until it succeeds. A location that has never worked is a mistake instead.
fn upload(follower: &Follower, Job { header, confirmed, bytes }: Job) -> Result<()> {
    let bytes = Arc::new(bytes.load().map_err(|error| Error::File("TMPDIR".into(), error))?);
    let mut has_failed = false;
    while let Err(error) = follower.archive.add_segment(&header, Arc::clone(&bytes)) {
        if !matches!(error, Error::File(..)) || follower.state().generation == 0 {
            return Err(error);
        } else if !std::mem::replace(&mut has_failed, true) {
            note(format_args!("An upload has failed, and is repeated until it succeeds: {error}"));
        }
        std::thread::sleep(RETRY_DELAY);
    }
    if has_failed {
        note(format_args!("The location works again"));
    }
    follower.update(|state| {
        (state.generation, state.end) = (header.generation, state.end.max(header.end));
        state.confirmed = confirmed.unwrap_or(state.confirmed);
    });
    Ok(())
}
