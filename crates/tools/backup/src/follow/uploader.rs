//! Stores the segments on a thread of its own, so that the replication streams are still read while
//! the location is slow or down. Segments wait in the [`Spool`] meanwhile.

use super::spool::{self, Spool};
use super::stop::Stop;
use super::{Follower, note};
use crate::segment::Header;
use crate::{Error, Result};
use object_storage::SpillBuffer;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_secs(1);

struct Job {
    header: Header,
    /// See [`State::confirmed`](super::State::confirmed).
    confirmed: Option<u64>,
    bytes: Bytes,
}

enum Bytes {
    Held(Arc<SpillBuffer>),
    Spooled(PathBuf),
}

pub(super) struct Uploader {
    follower: Arc<Follower>,
    jobs: Sender<Job>,
    results: Receiver<Result<()>>,
    /// The numbers of the segments whose results have not been received.
    pending: VecDeque<u64>,
    /// The first of them, while it is only in memory. Most uploads end before the next begins.
    unspooled: Option<Arc<SpillBuffer>>,
    spool: Option<Spool>,
    /// Postponed while any job is pending.
    stop: Stop,
}

impl Uploader {
    pub(super) fn spawn(follower: Arc<Follower>, stop: Stop) -> Self {
        let ((jobs, queue), (done, results)) = (mpsc::channel(), mpsc::channel());
        let shared = Arc::clone(&follower);
        std::thread::spawn(move || {
            for job in queue {
                let result = upload(&shared, job);
                // No segment may follow one that is missing.
                let has_failed = result.is_err();
                if done.send(result).is_err() || has_failed {
                    return;
                }
            }
        });
        let pending = VecDeque::new();
        Uploader { follower, jobs, results, pending, unspooled: None, spool: None, stop }
    }

    /// Whether all segments have been stored. Fails if one never will be.
    pub(super) fn is_idle(&mut self) -> Result<bool> {
        while let Ok(result) = self.results.try_recv() {
            self.complete(result)?;
        }
        Ok(self.pending.is_empty())
    }

    /// Waits until all segments have been stored.
    pub(super) fn flush(&mut self) -> Result<()> {
        while !self.pending.is_empty() {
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
        let effect = match self.spool_first() {
            Ok(()) => "leaves them in TMPDIR for the next start",
            Err(_) => "discards them",
        };
        note(format_args!("Storing the last writes. A second signal {effect}"));
        self.flush()?;
        std::process::exit(0)
    }

    fn complete(&mut self, result: Result<()>) -> Result<()> {
        let number = self.pending.pop_front().expect("a result has a job");
        self.unspooled = None;
        self.stop.set_postponed(!self.pending.is_empty());
        // After a failure, the files stay for the next process.
        result?;
        if let Some(spool) = &self.spool {
            spool.remove(number);
        }
        if let Some(spool) = self.spool.take_if(|_| self.pending.is_empty()) {
            spool.close();
        }
        Ok(())
    }

    pub(super) fn send(
        &mut self,
        header: Header,
        confirmed: Option<u64>,
        bytes: SpillBuffer,
    ) -> Result<()> {
        let mut file = None;
        if !self.is_idle()? {
            if self.spool.is_none() {
                note(format_args!("The location is slow or down, so the writes wait in TMPDIR"));
            }
            match self.spool_first().and_then(|()| self.spool(header.number, &bytes)) {
                Ok(path) => file = Some(path),
                Err(error) => {
                    let why = client::reason(&error);
                    note(format_args!("The log pauses until the location works. TMPDIR: {why}"));
                    self.flush()?;
                }
            }
        }
        let bytes = match file {
            Some(path) => Bytes::Spooled(path),
            None => Bytes::Held(Arc::clone(self.unspooled.insert(Arc::new(bytes)))),
        };
        self.pending.push_back(header.number);
        self.stop.set_postponed(true);
        // If the thread has ended, its last result has the cause.
        let _ = self.jobs.send(Job { header, confirmed, bytes });
        Ok(())
    }

    /// Spools the segment that is being uploaded. Without it, the later ones would be useless.
    fn spool_first(&mut self) -> io::Result<()> {
        if let Some(bytes) = self.unspooled.take() {
            self.spool(self.pending[0], &bytes)?;
        }
        Ok(())
    }

    fn spool(&mut self, number: u64, bytes: &[u8]) -> io::Result<PathBuf> {
        let spool = match &mut self.spool {
            Some(spool) => spool,
            none => none.insert(Spool::open(&self.follower.archive, self.follower.log)?),
        };
        spool.add(number, bytes)
    }
}

impl Bytes {
    fn load(self) -> io::Result<Arc<SpillBuffer>> {
        match self {
            Bytes::Held(bytes) => Ok(bytes),
            Bytes::Spooled(path) => spool::read(&path).map(Arc::new),
        }
    }
}

/// Repeats the upload until it succeeds. A location that has never worked is a mistake instead.
fn upload(follower: &Follower, Job { header, confirmed, bytes }: Job) -> Result<()> {
    let bytes = bytes.load().map_err(|error| Error::File("TMPDIR".into(), error))?;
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
