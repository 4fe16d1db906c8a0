//! Graceful shutdown on SHUTDOWN or a signal: waits for replicas, saves and exits.

mod failover;

use crate::blocked::hold;
use crate::clustering::ClusterState;
use crate::node::Node;
use crate::recovery::DataFile;
use crate::shutdown::ShutdownOptions;
use cluster::message::ToCluster;
use connector::{MaintenanceAddress, MoveClients};
use machine::{Action, Instant, Level, Now, Out, Signal, Span};
use session::Topic;
use wire::sentinel::{HELLO_CHANNEL, SHUTDOWN_NOTICE};

/// When the process exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExitTiming {
    Now,
    Later,
    /// SAFE does not allow it.
    Never,
}

/// How long a replica that cannot save waits for a serving primary. After a handover or in a
/// failover, the witnesses report none for a moment.
const PRIMARY_TIMEOUT: Span = Span::secs(3);

impl Node {
    /// Handles SIGINT or SIGTERM.
    pub(crate) fn signal(&mut self, signal: Signal, now: Now, out: &mut Out) {
        let paused = self.scripting.paused().is_some();
        let under_way = if paused {
            self.shutdown.take_signal().is_some()
        } else {
            signal == Signal::Interrupt && self.shutdown.take_saving().is_some()
        };
        if signal == Signal::Interrupt && under_way {
            out.log(Level::Warning, format_args!("You insist... exiting now."));
            self.abort_save(out);
            return out.act(Action::Exit { status: 1 });
        }
        let name = match signal {
            Signal::Interrupt => "SIGINT",
            Signal::Terminate => "SIGTERM",
        };
        out.log(Level::Notice, format_args!("Received {name} scheduling shutdown..."));
        if paused || self.switches.no_cron {
            // A script's partial writes must not be saved. Also, Redis handles signals in its cron:
            // until that resumes, SHUTDOWN ABORT can cancel the shutdown.
            return self.shutdown.postpone(signal);
        }
        self.shut_down_on_signal(signal, now, out);
    }

    /// Shuts down with the options configured for the signal.
    pub(crate) fn shut_down_on_signal(&mut self, signal: Signal, now: Now, out: &mut Out) {
        let process = &self.config.process;
        let words = match signal {
            Signal::Interrupt => &process.on_sigint,
            Signal::Terminate => &process.on_sigterm,
        };
        let mut exit = ShutdownOptions::from_words(words);
        exit.failover |= signal == Signal::Terminate && words == "default" && self.is_member();
        exit.now |= signal == Signal::Interrupt && self.shutdown.is_in_progress();
        if !self.begin_departure(exit, now) {
            self.shut_down(exit, now, out);
        }
    }

    /// Starts a graceful shutdown: waits up to `shutdown-timeout` for replicas, then saves if
    /// `exit` or the save points require it. A second request joins the wait, unless it has NOW
    /// or FORCE.
    pub(crate) fn shut_down(
        &mut self,
        exit: ShutdownOptions,
        now: Now,
        out: &mut Out,
    ) -> ExitTiming {
        self.end_write_group();
        let is_urgent = exit.now || exit.force || self.scripting.paused().is_some();
        if self.shutdown.deadline().is_some() && !is_urgent {
            return ExitTiming::Later;
        } else if self.shutdown.pop_hold_deadline().is_some() {
            // The files are final already.
            self.end_pop_hold(now, out);
            return ExitTiming::Later;
        }
        let timeout = Span::secs(self.config.process.shutdown_timeout);
        let again = self.shutdown.is_in_progress();
        self.shutdown.abort();
        if exit.failover && !again && self.may_be_replaced() {
            if self.request_takeover(exit, now, out) {
                return ExitTiming::Later;
            }
            let text = "Unable to find a replica to perform the auto failover on shutdown.";
            out.log(Level::Warning, format_args!("{text}"));
        }
        let exit = ShutdownOptions { failover: false, ..exit };
        if exit.safe && !self.is_safe_to_exit(exit.force, out) {
            return self.refuse_shutdown(out);
        }
        self.plan_pop_hold(is_urgent);
        if !again && !is_urgent && self.move_proxy_clients(exit, now, out) {
            return ExitTiming::Later;
        }
        if let Some(timing) = self.await_initial_aof(exit, out) {
            return timing;
        }
        // With its old `replicaof`, a promoted server would restart as its own replica's replica.
        if self.rewriting.is_pending(now.mono) && !is_urgent {
            self.shutdown.await_rewrite(exit);
            return ExitTiming::Later;
        }
        if again || exit.now || timeout.0 == 0 || self.lagging_replicas().0 == 0 {
            return self.save_and_exit(exit, now, out);
        }
        out.log(Level::Notice, format_args!("Waiting for replicas before shutting down."));
        self.request_acks();
        self.pause.hold(hold::SHUTDOWN, true);
        self.shutdown.await_replicas(exit, now.mono + timeout);
        ExitTiming::Later
    }

    /// Gives the clients of the proxy port time to move. Returns whether the shutdown waits for
    /// them. A primary without a successor does not, because no other server could serve them.
    fn move_proxy_clients(&mut self, exit: ShutdownOptions, now: Now, out: &mut Out) -> bool {
        let process = &self.config.process;
        let address = MaintenanceAddress::parse(&process.maintenance_address);
        let Some(address) = address.filter(|_| !exit.has_moved_clients && !self.may_be_replaced())
        else {
            return false;
        };
        // A former primary has to go on replicating meanwhile.
        self.pause.hold(hold::SHUTDOWN, false);
        let request = MoveClients { address, timeout: Span::secs(process.drain_timeout) };
        self.shutdown.move_clients(exit, request, now.mono, out)
    }

    fn refuse_shutdown(&mut self, out: &mut Out) -> ExitTiming {
        self.pause.hold(hold::SHUTDOWN, false);
        self.shutdown.fail_waiters(&mut self.sessions, out);
        ExitTiming::Never
    }

    /// Delays or refuses the shutdown while the AOF has no base. Checked after every wait, because
    /// CONFIG SET can enable the AOF at any time.
    pub(super) fn await_initial_aof(
        &mut self,
        exit: ShutdownOptions,
        out: &mut Out,
    ) -> Option<ExitTiming> {
        // A busy script would keep the rewrite from ending.
        if exit.force || !self.writes_initial_aof() || self.scripting.paused().is_some() {
            return None;
        }
        if self.files.aof().has_failed_rewrite() {
            out.log(Level::Warning, format_args!("Writing initial AOF, can't exit."));
            return Some(self.refuse_shutdown(out));
        }
        out.log(Level::Notice, format_args!("Writing initial AOF before shutting down."));
        self.shutdown.await_rewrite(exit);
        Some(ExitTiming::Later)
    }

    /// Whether the next start would find an outdated AOF or none. A replica would resync.
    fn writes_initial_aof(&self) -> bool {
        self.files.aof().lacks_base() && self.role.is_primary() && !self.files.is_loading()
    }

    /// The check of SHUTDOWN SAFE, which FORCE turns into a warning.
    fn is_safe_to_exit(&self, force: bool, out: &mut Out) -> bool {
        if !self.clustering.as_ref().is_some_and(ClusterState::owns_slots) {
            return true;
        }
        let risk = "This is a voting primary. Shutting down may cause the cluster to go down.";
        let outcome = if force { "Exit anyway." } else { "Can't exit." };
        out.log(Level::Warning, format_args!("{risk} {outcome}"));
        force
    }

    /// Returns the number of lagging replicas and the total number of replicas.
    fn lagging_replicas(&self) -> (usize, usize) {
        if self.role.is_replicating() || self.files.is_loading() {
            return (0, self.replica_links.replicas().iter().count());
        }
        self.replica_links.lagging(self.stream.end())
    }

    /// Continues the shutdown once its files are written, the replicas have caught up or the
    /// timeout has expired.
    pub(crate) fn check_shutdown(&mut self, now: Now, out: &mut Out) {
        if let Some(exit) = self.shutdown.rewriting()
            && (!self.writes_initial_aof() || self.files.aof().has_failed_rewrite())
            && !self.rewriting.is_pending(now.mono)
            && self.scripting.paused().is_none()
        {
            self.shutdown.abort();
            self.shut_down(exit, now, out);
        }
        let Some(until) = self.shutdown.deadline() else { return };
        if let Some(exit) = self.shutdown.moving() {
            if until <= now.mono {
                self.shutdown.abort();
                self.shut_down(exit, now, out);
            }
            return;
        } else if self.shutdown.pop_hold_deadline().is_some() {
            return self.check_pop_hold(until, now, out);
        } else if self.shutdown.failing_over().is_some() {
            return self.check_takeover(until, now, out);
        } else if self.shutdown.awaits_primary() {
            return self.check_unsaved_exit(until, out);
        }
        let (lagging, all) = self.lagging_replicas();
        if lagging > 0 && now.mono < until {
            return;
        }
        let Some(exit) = self.shutdown.take_waiting() else { return };
        if all > 0 {
            let synced = all - lagging.min(all);
            out.log(
                Level::Notice,
                format_args!("{synced} of {all} replicas are in sync when shutting down."),
            );
        }
        if self.await_initial_aof(ShutdownOptions { now: true, ..exit }, out).is_none() {
            self.save_and_exit(exit, now, out);
        }
    }

    /// Ends the process, after a save if `exit` says so or save points are set.
    fn save_and_exit(&mut self, exit: ShutdownOptions, now: Now, out: &mut Out) -> ExitTiming {
        if self.member.is_enrolled() && self.role.is_replicating() {
            // Its copy ID stays valid only if the files have everything that it has acknowledged.
            self.drop_link(now, out);
        }
        // Before a recovery has ended there is nothing worth saving.
        let whole = !self.files.is_loading() && !self.recovery.is_undecided();
        let saves = exit.save.unwrap_or(!self.config.save_points().is_empty());
        if !whole || !saves || self.recovery.is_closing() {
            return self.record_shutdown(false, now, out);
        }
        out.log(Level::Notice, format_args!("Saving the final RDB snapshot before exiting."));
        self.shutdown.await_save(exit);
        // A running save misses the latest writes, so start a new one.
        self.abandon_snapshot(out);
        self.start_save(now, out);
        // Later writes would be acknowledged but missing from the file.
        self.pause.hold(hold::SHUTDOWN, true);
        ExitTiming::Later
    }

    /// Ends the process once its restart record shows a clean shutdown. `saved`: the dump has just
    /// been written.
    pub(super) fn record_shutdown(&mut self, saved: bool, now: Now, out: &mut Out) -> ExitTiming {
        self.end_write_group();
        // A first record lists this copy before the election ends.
        if self.member.is_engaged() {
            self.recovery.keep_record();
        }
        if !self.recovery.needs_closing() {
            self.exit(out);
            let is_waiting = self.shutdown.pop_hold_deadline().is_some();
            return if is_waiting { ExitTiming::Later } else { ExitTiming::Now };
        }
        self.pause.hold(hold::SHUTDOWN, true);
        // A dump that appeared after the record would look like the operator's.
        self.abandon_snapshot(out);
        // An asynchronous replica keeps applying writes, and a paused script has more to come.
        let last = (self.role.is_primary() || self.member.is_enrolled())
            && !self.files.is_loading()
            && !self.recovery.is_undecided()
            && (!self.recovery.is_suspended() || self.member.is_in_sync())
            && self.scripting.paused().is_none();
        let aof_sync = last.then(|| self.files.aof_mut().sync_all(&self.stream, out)).flatten();
        let complete = [(last && saved).then_some(DataFile::Rdb), aof_sync.map(|_| DataFile::Aof)];
        self.recovery.close(
            complete.into_iter().flatten().collect(),
            self.stream.end_of_data(),
            aof_sync,
        );
        // The disk may have room again, and there will be no later attempt.
        self.end_state_file_pause();
        self.save_copy_for_shutdown(now, out);
        self.update_record(now, out);
        self.announce_shutdown(out);
        ExitTiming::Later
    }

    /// Ends the process once the restart record and the state of lossless mode are written.
    pub(crate) fn exit_if_recorded(&mut self, now: Now, out: &mut Out) {
        if self.recovery.is_closed() {
            let is_writing = self.save_copy_for_shutdown(now, out);
            if !is_writing {
                self.exit(out);
            }
        }
    }

    /// Tells Sentinels and cluster nodes, while the record is being written, that the coming exit
    /// is no crash.
    fn announce_shutdown(&mut self, out: &mut Out) {
        if let Some(clustering) = &self.clustering {
            return clustering.send_to_control_plane(ToCluster::Leaving, out);
        }
        self.notify_sentinels(SHUTDOWN_NOTICE);
        self.send_push_messages(out);
    }

    /// Publishes a notice on the hello channel of this server only.
    pub(crate) fn notify_sentinels(&mut self, notice: &str) {
        let channel = HELLO_CHANNEL.as_bytes();
        self.subscriptions.publish(Topic::Channel, channel, notice.as_bytes(), false);
    }

    /// Handles a failed save. That cancels a shutdown that waits for it, unless FORCE was given or
    /// the primary of a lossless shard has every write of this replica.
    pub(super) fn last_save_failed(&mut self, out: &mut Out) {
        let Some(exit) = self.shutdown.take_saving() else { return };
        if exit.force {
            self.exit(out);
        } else if exit.save.is_none() && self.role.is_replica() && self.member.is_enrolled() {
            let until = self.turn_began + PRIMARY_TIMEOUT;
            self.shutdown.await_primary(until);
            self.check_unsaved_exit(until, out);
        } else {
            self.refuse_unsaved_exit(out);
        }
    }

    fn check_unsaved_exit(&mut self, until: Instant, out: &mut Out) {
        if self.role.is_replica() && self.member.is_shard_served(self.turn_began) {
            self.shutdown.abort();
            self.exit(out);
        } else if until <= self.turn_began {
            self.shutdown.abort();
            self.refuse_unsaved_exit(out);
        }
    }

    fn refuse_unsaved_exit(&mut self, out: &mut Out) {
        out.log(Level::Warning, format_args!("Error trying to save the DB, can't exit."));
        self.refuse_shutdown(out);
    }

    /// SHUTDOWN ABORT: fails the pending shutdown. Returns whether there was one.
    pub(crate) fn abort_shutdown(&mut self, out: &mut Out) -> bool {
        self.shutdown.cancel_move(out);
        if !self.shutdown.abort() {
            return false;
        }
        self.pause.hold(hold::SHUTDOWN, false);
        out.log(Level::Notice, format_args!("Shutdown manually aborted."));
        self.shutdown.fail_waiters(&mut self.sessions, out);
        true
    }

    /// Ends the process.
    pub(crate) fn exit(&mut self, out: &mut Out) {
        if self.files.aof_mut().defer_exit() || self.awaits_pop_hold() {
            return;
        }
        let (config, ids) = (&self.config.aof, &mut self.file_ids);
        if self.files.aof_mut().sync_before_exit(config, &self.stream, ids, out) {
            return self.pause.hold(hold::SHUTDOWN, true);
        }
        self.files.aof_mut().finish(&self.stream, out);
        out.log(Level::Warning, format_args!("Holdfast is now ready to exit, bye bye..."));
        out.act(Action::Exit { status: 0 });
    }
}
