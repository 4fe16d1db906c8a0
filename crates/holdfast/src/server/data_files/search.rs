//! One attempt to find and lock a server's persistence files, made under the directory lock.

use super::claim::Claim;
use super::lock::{Holder, Lock, LockOutcome};
use super::lock_dir;
use super::ports::{self, Ports};
use config::Config;
use std::fs::File;
use std::path::Path;
use std::time::Duration;

/// How long to wait for a server on another port to exit before assuming that it keeps running.
const EXIT_GRACE: Duration = Duration::from_millis(500);

/// A data name and its lock, if one could be taken.
pub(super) type Found = (Claim, Option<Lock>);

/// Why the files cannot be locked now.
pub(super) enum Obstacle {
    /// The previous server holds the lock. `why` is the error if it does not exit.
    Predecessor {
        pid: String,
        why: String,
    },
    /// A server on another port holds the lock and may be about to exit.
    Neighbour {
        saves: bool,
    },
    Refused(String),
}

/// Time spent waiting for the locks, and the limit.
#[derive(Clone, Copy)]
pub(super) struct WaitTimes {
    pub(super) waited: Duration,
    pub(super) timeout: Duration,
    /// Time since a server on another port was last seen saving.
    pub(super) since_save: Duration,
}

/// The state of one attempt. Holds the directory lock.
pub(super) struct Search<'f> {
    dir: &'f Path,
    port: u16,
    wait: WaitTimes,
    _gate: Option<File>,
    ports: Ports,
}

impl<'f> Search<'f> {
    pub(super) fn new(dir: &'f Path, port: u16, wait_times: WaitTimes) -> Self {
        let gate = lock_dir(dir);
        Search { dir, port, wait: wait_times, _gate: gate, ports: Ports::read(dir) }
    }

    /// Locks the RDB and AOF names. Ownership is recorded only once both are found, so a server
    /// that must wait or is refused owns nothing.
    pub(super) fn run(mut self, config: &Config) -> Result<[Found; 2], Obstacle> {
        let mut found = [self.find(Claim::dump(config))?, self.find(Claim::aof(config))?];
        self.ports.write().map_err(|error| {
            Obstacle::Refused(format!("{}: {error}", self.dir.join(ports::NAME).display()))
        })?;
        for (claim, lock) in &mut found {
            if let Some(lock) = lock {
                lock.record_holder(self.port, claim.has_keys(self.dir));
            }
        }
        Ok(found)
    }

    fn find(&mut self, claim: Claim) -> Result<Found, Obstacle> {
        let own = claim.for_port(self.port);
        if self.port != 0 && self.ports.owner(&own.key()) == Some(self.port) {
            return self.take_own(own);
        }
        let lock = match claim.take(self.dir) {
            LockOutcome::Acquired(lock) => lock,
            LockOutcome::HeldBy(holder) => return self.find_when_locked(claim, &holder),
            LockOutcome::Nowhere => return Ok((claim, None)),
        };
        let owner = self.ports.owner(&claim.key());
        let known = owner == Some(self.port) || lock.ports.contains(&self.port);
        if !known && self.is_shared(&claim) {
            return self.begin_own(claim, owner);
        }
        // A server without persistence may load existing files but does not become their owner.
        if !known && !claim.needed && claim.has_data(self.dir) {
            if lock.ports.is_empty() {
                lock.remove();
            }
            return Ok((claim, None));
        }
        if owner.is_some() {
            self.ports.set(claim.key(), self.port);
        }
        Ok((claim, Some(lock)))
    }

    /// Another server holds the name.
    fn find_when_locked(&mut self, claim: Claim, holder: &Holder) -> Result<Found, Obstacle> {
        let Some(port) = holder.port() else { return self.blocked(claim, holder) };
        if self.port == 0 || holder.is_predecessor_of(self.port) {
            return self.blocked(claim, holder);
        }
        let saves = self.saves(holder);
        if claim.needed && self.may_leave(holder, saves) {
            return Err(Obstacle::Neighbour { saves });
        }
        self.ports.set(claim.key(), port);
        self.begin_own(claim, Some(port))
    }

    /// Whether the holder may be about to exit: it has announced so, it is saving (perhaps its
    /// final save), or it has not had time for either.
    fn may_leave(&self, holder: &Holder, saves: bool) -> bool {
        let WaitTimes { waited, timeout: most, since_save: calm } = self.wait;
        waited < most && (calm < EXIT_GRACE || holder.exiting || saves)
    }

    fn saves(&self, holder: &Holder) -> bool {
        let begins = format!("temp-{}.", holder.pid);
        let mut names = std::fs::read_dir(self.dir).into_iter().flatten().flatten();
        names.any(|entry| entry.file_name().as_encoded_bytes().starts_with(begins.as_bytes()))
    }

    /// Whether other ports use port-specific variants of this name.
    fn is_shared(&self, claim: &Claim) -> bool {
        self.ports.all().filter(|port| *port != self.port).any(|port| {
            let other = claim.for_port(port);
            self.ports.owner(&other.key()) == Some(port)
                && (other.has_data(self.dir)
                    || matches!(other.take(self.dir), LockOutcome::HeldBy(_)))
        })
    }

    /// Switches to the port-specific name.
    fn begin_own(&mut self, claim: Claim, owner: Option<u16>) -> Result<Found, Obstacle> {
        if self.port == 0 {
            // There is no port to name it by.
            if !claim.needed {
                return Ok((claim, None));
            }
            let holder_name = format!("The server on port {}", owner.unwrap_or_default());
            return Err(Obstacle::Refused(claim.refusal(self.dir, &holder_name)));
        }
        let own = claim.for_port(self.port);
        self.ports.set(own.key(), self.port);
        self.take_own(own)
    }

    fn take_own(&self, own: Claim) -> Result<Found, Obstacle> {
        match own.take(self.dir) {
            LockOutcome::Acquired(lock) => Ok((own, Some(lock))),
            LockOutcome::HeldBy(holder) => self.blocked(own, &holder),
            LockOutcome::Nowhere => Ok((own, None)),
        }
    }

    /// Handles a locked name that has no alternative.
    fn blocked(&self, claim: Claim, holder: &Holder) -> Result<Found, Obstacle> {
        if !claim.needed {
            return Ok((claim, None));
        }
        let pid = holder.pid.clone();
        let why = claim.refusal(self.dir, &format!("Another server (pid {pid})"));
        Err(if holder.is_predecessor_of(self.port) {
            Obstacle::Predecessor { pid, why }
        } else {
            Obstacle::Refused(why)
        })
    }
}
