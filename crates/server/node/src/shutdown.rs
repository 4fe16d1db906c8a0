//! Shutdown state: wait for replicas to catch up, save, then exit.
//!
//! ```text
//! running ─► moving clients ─► initial AOF ─► awaiting replicas ─► saving ─► holding pops ─► exit
//!    ▲             │                │                 │               │
//!    └─────────────┴────────────────┴─ SHUTDOWN ABORT, a failed save ─┘
//! ```

use connector::{KeepClients, MoveClients};
use machine::{Address, ConnId, Instant, Out, Signal};
use session::{Awaited, Sessions};

/// The reply to SHUTDOWN when it fails or is aborted.
pub(crate) const SHUTDOWN_FAILED: &[u8] = b"-ERR Errors trying to SHUTDOWN. Check logs.\r\n";

/// The options of SHUTDOWN.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ShutdownOptions {
    /// Whether to save first. `None`: only if save points are configured.
    pub(crate) save: Option<bool>,
    /// Exit even if the save fails.
    pub(crate) force: bool,
    /// Do not wait for replicas.
    pub(crate) now: bool,
    /// Do not exit while this node serves slots.
    pub(crate) safe: bool,
    /// First have a replica take over.
    pub(crate) failover: bool,
    /// The proxy's clients have had their time to move.
    pub(crate) has_moved_clients: bool,
}

impl ShutdownOptions {
    /// Parses the value of `shutdown-on-sigint` or `shutdown-on-sigterm`.
    pub(crate) fn from_words(words: &str) -> Self {
        let known = words.split_whitespace().filter(|word| *word != "default");
        let known: Vec<&[u8]> = known.map(str::as_bytes).collect();
        ShutdownOptions::parse(&known).unwrap_or_default()
    }

    /// Parses SHUTDOWN's arguments. Returns `None` for unknown or conflicting options.
    pub(crate) fn parse(words: &[&[u8]]) -> Option<Self> {
        let mut exit = ShutdownOptions::default();
        for word in words {
            match word.to_ascii_lowercase().as_slice() {
                b"save" if exit.save != Some(false) => exit.save = Some(true),
                b"nosave" if exit.save != Some(true) => exit.save = Some(false),
                b"now" => exit.now = true,
                b"force" => exit.force = true,
                b"safe" => exit.safe = true,
                b"failover" => exit.failover = true,
                _ => return None,
            }
        }
        Some(exit)
    }
}

/// The progress of a shutdown, and the clients waiting for it.
#[derive(Default)]
pub(crate) struct Shutdown {
    /// The machine that serves `proxy-port`.
    proxy: Option<Address>,
    stage: Stage,
    pop_hold: PopHold,
    /// A shutdown that begins once the cluster can do without this node.
    departure: Option<ShutdownOptions>,
    /// The cluster has been found to need it.
    is_retained: bool,
    /// A signal received while cron was suspended.
    signal: Option<Signal>,
    waiting: Vec<ConnId>,
    /// The cluster replicas or the Sentinels that have been asked for a failover, by ID.
    asked: Vec<String>,
    /// When a replica had taken over.
    replaced_at: Option<Instant>,
}

#[derive(Clone, Copy, Default)]
enum Stage {
    #[default]
    Running,
    /// Waiting until the deadline for the proxy's clients to move elsewhere.
    Moving(ShutdownOptions, Instant),
    /// The shutdown goes on once the first base of the AOF and the configuration file are complete.
    Rewriting(ShutdownOptions),
    /// Waiting until the deadline for a replica to take over, if the options ask for that, or else
    /// for the replicas to catch up.
    Waiting(ShutdownOptions, Instant),
    /// The process ends once the running save has ended.
    Saving(ShutdownOptions),
    /// That save has failed on a replica of a deployment, which waits until the deadline for the
    /// witnesses to report a serving primary.
    Unsaved(Instant),
}

/// The last step before the exit, in which the members hold their blocking pops. The files are
/// final by then, so it cannot be aborted.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum PopHold {
    #[default]
    Unneeded,
    Planned,
    /// Waiting until the deadline for the members' replies.
    Requested(Instant),
    /// Job workers have until the deadline to record their last jobs.
    Granted(Instant),
}

impl Shutdown {
    pub(crate) fn new(proxy: Option<Address>) -> Self {
        Shutdown { proxy, ..Shutdown::default() }
    }

    pub(crate) fn set_proxy(&mut self, proxy: Address) {
        self.proxy = Some(proxy);
    }

    pub(crate) fn await_departure(&mut self, exit: ShutdownOptions) {
        self.departure = Some(exit);
    }

    pub(crate) fn departure(&self) -> Option<ShutdownOptions> {
        self.departure
    }

    /// Records that the cluster needs this node. Returns whether that is new.
    pub(crate) fn retain(&mut self) -> bool {
        !std::mem::replace(&mut self.is_retained, true)
    }

    pub(crate) fn is_retained(&self) -> bool {
        self.is_retained
    }

    /// Has the proxy send maintenance notifications. Returns whether there is a proxy.
    pub(crate) fn move_clients(
        &mut self,
        exit: ShutdownOptions,
        request: MoveClients,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let Some(proxy) = self.proxy else { return false };
        let exit = ShutdownOptions { has_moved_clients: true, ..exit };
        self.stage = Stage::Moving(exit, now + request.timeout);
        out.send_message(proxy, Box::new(request));
        true
    }

    /// Keeps the proxy from sending further notifications.
    pub(crate) fn cancel_move(&self, out: &mut Out) {
        if let Some(proxy) = self.proxy.filter(|_| self.moving().is_some()) {
            out.send_message(proxy, Box::new(KeepClients));
        }
    }

    pub(crate) fn on_clients_moved(&mut self, now: Instant) {
        if let Stage::Moving(_, until) = &mut self.stage {
            *until = now;
        }
    }

    /// The options of a shutdown that waits for those clients.
    pub(crate) fn moving(&self) -> Option<ShutdownOptions> {
        let Stage::Moving(exit, _) = self.stage else { return None };
        Some(exit)
    }

    pub(crate) fn pop_hold(&self) -> PopHold {
        self.pop_hold
    }

    /// Has no effect without a proxy, whose clients are the ones that need the hold.
    pub(crate) fn set_pop_hold(&mut self, state: PopHold) {
        self.pop_hold = if self.proxy.is_some() { state } else { PopHold::Unneeded };
    }

    /// Returns until when the exit waits for that hold, if it does.
    pub(crate) fn pop_hold_deadline(&self) -> Option<Instant> {
        match self.pop_hold {
            PopHold::Requested(until) | PopHold::Granted(until) => Some(until),
            PopHold::Unneeded | PopHold::Planned => None,
        }
    }

    /// The number of clients that wait in SHUTDOWN.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Keeps a signal for later.
    pub(crate) fn postpone(&mut self, signal: Signal) {
        self.signal = Some(signal);
    }

    /// Takes the postponed signal.
    pub(crate) fn take_signal(&mut self) -> Option<Signal> {
        self.signal.take()
    }

    /// Waits for the initial AOF, or for CONFIG REWRITE.
    pub(crate) fn await_rewrite(&mut self, exit: ShutdownOptions) {
        self.stage = Stage::Rewriting(exit);
    }

    /// The options of a shutdown that waits for one of them.
    pub(crate) fn rewriting(&self) -> Option<ShutdownOptions> {
        let Stage::Rewriting(exit) = self.stage else { return None };
        Some(exit)
    }

    /// Waits for replicas.
    pub(crate) fn await_replicas(&mut self, exit: ShutdownOptions, until: Instant) {
        self.stage = Stage::Waiting(exit, until);
    }

    /// Returns until when the shutdown waits for other servers or for clients, if it does.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::Moving(_, until) | Stage::Waiting(_, until) | Stage::Unsaved(until) => {
                Some(until)
            }
            _ => self.pop_hold_deadline(),
        }
    }

    /// Waits for a replica to take over.
    pub(crate) fn await_takeover(&mut self, exit: ShutdownOptions, id: String, until: Instant) {
        self.asked.push(id);
        self.await_replicas(exit, until);
    }

    /// Whether this cluster replica or Sentinel has been asked for a failover.
    pub(crate) fn has_asked(&self, id: &str) -> bool {
        self.asked.iter().any(|asked| asked == id)
    }

    /// Records that a replica has taken over. Returns when that was first recorded.
    pub(crate) fn on_replaced(&mut self, now: Instant) -> Instant {
        *self.replaced_at.get_or_insert(now)
    }

    /// The options of a shutdown that waits for a replica to take over.
    pub(crate) fn failing_over(&self) -> Option<ShutdownOptions> {
        let Stage::Waiting(exit, _) = self.stage else { return None };
        exit.failover.then_some(exit)
    }

    /// Stops waiting for replicas. Returns the options if the shutdown was in that stage.
    pub(crate) fn take_waiting(&mut self) -> Option<ShutdownOptions> {
        let Stage::Waiting(exit, _) = self.stage else { return None };
        self.stage = Stage::Running;
        Some(exit)
    }

    /// Waits for the running save.
    pub(crate) fn await_save(&mut self, exit: ShutdownOptions) {
        self.stage = Stage::Saving(exit);
    }

    /// Whether the shutdown is waiting for the final save.
    pub(crate) fn is_saving(&self) -> bool {
        matches!(self.stage, Stage::Saving(_))
    }

    /// Whether the files would miss a further change of the data.
    pub(crate) fn is_final(&self) -> bool {
        self.is_saving() || self.pop_hold_deadline().is_some()
    }

    /// Stops waiting for the final save. Returns the options if the shutdown was in that stage.
    pub(crate) fn take_saving(&mut self) -> Option<ShutdownOptions> {
        let Stage::Saving(exit) = self.stage else { return None };
        self.stage = Stage::Running;
        Some(exit)
    }

    /// Waits for the witnesses to report a serving primary.
    pub(crate) fn await_primary(&mut self, until: Instant) {
        self.stage = Stage::Unsaved(until);
    }

    pub(crate) fn awaits_primary(&self) -> bool {
        matches!(self.stage, Stage::Unsaved(_))
    }

    /// Whether a shutdown is waiting for clients, the AOF, replicas or a save.
    pub(crate) fn is_in_progress(&self) -> bool {
        !matches!(self.stage, Stage::Running) || self.pop_hold_deadline().is_some()
    }

    /// Cancels the shutdown. Returns whether one was pending.
    pub(crate) fn abort(&mut self) -> bool {
        (self.asked, self.replaced_at) = (Vec::new(), None);
        let signalled = self.signal.take().is_some() | self.departure.take().is_some();
        self.is_retained = false;
        !matches!(std::mem::take(&mut self.stage), Stage::Running) || signalled
    }

    /// Registers a client that is blocked in SHUTDOWN.
    pub(crate) fn wait(&mut self, conn: ConnId) {
        self.waiting.push(conn);
    }

    /// Whether any client is blocked in SHUTDOWN.
    pub(crate) fn is_awaited(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Sends an error to the clients blocked in SHUTDOWN. On success they get no reply: the
    /// connection just closes.
    pub(crate) fn fail_waiters(&mut self, sessions: &mut Sessions, out: &mut Out) {
        for conn in std::mem::take(&mut self.waiting) {
            sessions.reply_deferred(conn, Awaited::Save, SHUTDOWN_FAILED, out);
        }
    }

    /// Removes a disconnected client.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.waiting.retain(|waiting| *waiting != conn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shutdown_options_are_parsed() {
        let parse = |line: &str| {
            let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
            ShutdownOptions::parse(&words)
        };
        assert_eq!(parse(""), Some(ShutdownOptions::default()));
        assert_eq!(
            parse("NOSAVE now"),
            Some(ShutdownOptions { save: Some(false), now: true, ..Default::default() })
        );
        assert_eq!((parse("save nosave"), parse("sve")), (None, None));
        assert_eq!(ShutdownOptions::from_words("default"), ShutdownOptions::default());
        assert!(ShutdownOptions::from_words("save force").force);
    }

    #[test]
    fn a_shutdown_is_awaited_or_aborted() {
        let (mut ending, exit) = (Shutdown::default(), ShutdownOptions::default());
        assert!(!ending.abort());
        ending.await_replicas(exit, Instant(5));
        assert_eq!((ending.deadline(), ending.take_waiting()), (Some(Instant(5)), Some(exit)));
        ending.await_save(exit);
        assert!(ending.is_saving() && ending.abort());
        assert_eq!((ending.take_saving(), ending.deadline()), (None, None));
        ending.postpone(Signal::Terminate);
        assert!(ending.abort() && !ending.abort());
    }

    #[test]
    fn a_postponed_signal_does_not_cancel_a_shutdown_in_progress() {
        let (mut ending, exit) = (Shutdown::default(), ShutdownOptions::default());
        ending.await_save(exit);
        ending.postpone(Signal::Terminate);
        assert_eq!(ending.take_saving(), Some(exit));
        assert_eq!(ending.take_signal(), Some(Signal::Terminate));
    }
}
