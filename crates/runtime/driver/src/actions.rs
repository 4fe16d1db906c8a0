//! Performs the actions that a state machine requests.

use crate::conn::Reads;
use crate::crash;
use crate::executor::Executor;
use crate::handshakes::Side;
use crate::net;
use crate::notifications::Notification;
use machine::{Action, ConnId, Machine};
use std::time::Duration;

impl<M: Machine> Executor<M> {
    /// Performs the actions of the last call, in order. Resulting events are deferred to later in
    /// the iteration.
    #[inline]
    pub(crate) fn perform_actions(&mut self) {
        if self.out.has_actions() {
            self.perform_all();
        }
    }

    #[cold]
    fn perform_all(&mut self) {
        if let Some(settings) = self.out.take_host() {
            self.apply_host_settings(settings);
        }
        let mut actions = std::mem::take(&mut self.pending.actions);
        self.out.take_actions(&mut actions);
        for action in actions.drain(..) {
            self.perform(action);
        }
        self.pending.actions = actions;
        self.services.files.send_log_operations(self.out.log_wait());
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Listen { token, on, backlog } => self.listen(token, on, backlog),
            Action::Unlisten { token } => self.unlisten(token),
            Action::Connect { token, to, from } => {
                self.begin_to_connect(token, net::connecting(&to, from));
            }
            Action::ConnectLocal { token, path } => {
                self.begin_to_connect(token, net::connecting_local(&path));
            }
            Action::ConnectInProcess { token, to, address } => {
                self.connect_in_process(token, to, address)
            }
            Action::ConnectAny { token, to, from } => self.begin_race(token, to, from, None),
            Action::ConnectTls { token, to, from, server_name } => {
                self.begin_race(token, to, from, Some(Side::Client(token, server_name)));
            }
            Action::LoadTls { ticket, settings } => self.load_tls(ticket, settings),
            Action::Resolve { token, host } => self.services.offload.resolve(token, host),
            Action::StartTunnel { conn, name } => self.start_tunnel(conn, Some(name), &[]),
            Action::AcceptTunnel { conn, reply } => self.start_tunnel(conn, None, reply),
            Action::ConnectInTunnel { token, name } => self.connect_in_tunnel(token, name),
            Action::StartTls { conn, is_optional } => self.start_tls(conn, is_optional),
            Action::SetTlsMode { token, mode } => self.set_tls_mode(token, mode),
            Action::HalfClose { conn } => self.half_close(conn),
            Action::Close { conn, flush } => self.close(conn, flush),
            Action::PauseReads { conn } => self.pause_reads(conn),
            Action::ResumeReads { conn } => self.resume_reads(conn),
            Action::EndWhenSilent { conn } => self.watch_for_silence(conn),
            Action::SetSocketOption { conn, option } => self.set_option(conn, option),
            Action::SetIoThreads { count } => self.threads.request(count),
            Action::File { ticket, op } => {
                self.barriers.unfinished.insert(ticket);
                self.services.files.submit(ticket, op);
            }
            Action::Offload { ticket, job } => self.services.offload.run(ticket, job),
            Action::Spawn { ticket, words } => self.services.offload.start(ticket, words),
            Action::Probe { ticket, path } => self.services.offload.probe(ticket, path),
            Action::Kill { ticket } => self.services.offload.programs.kill(ticket),
            Action::Message { to, message, wakes } => {
                let message = Notification::Message(self.services.address, message);
                self.services.mailboxes.notify(to, message, wakes)
            }
            Action::Log { level, text } => (self.callbacks.log)(level, &text),
            Action::ResetCounters => {
                self.metrics.reset_counters();
                self.threads.reset_counters();
            }
            Action::PurgeMemory => {
                if let Some(allocator) = self.callbacks.memory {
                    (allocator.purge)();
                }
            }
            Action::Ready => (self.callbacks.ready)(),
            Action::LogAs { role } => {
                if let Some(style) = &self.callbacks.log_style {
                    style.set_role(role);
                }
            }
            Action::Stall { span } => std::thread::sleep(Duration::from_nanos(span.0)),
            Action::Crash { how } => crash::trigger(how),
            Action::Exit { status } => self.exit = Some(status),
        }
    }

    fn resume_reads(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get(id) {
            conn.reads = Reads::On;
            conn.offer = conn.rest.len() > 0;
            self.read_again(id);
        }
    }

    fn pause_reads(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get(id).filter(|conn| conn.reads == Reads::On) {
            conn.reads = Reads::Paused;
        }
    }
}
