//! Executes the actions that a state machine requests: network, files, messages and exit.

use crate::core::{Core, SimEvent};
use crate::network::{End, Holder, Packet, Stream};
use crate::process::{Incoming, Process};
use crate::world::HostId;
use machine::{
    Action, Address, AnyMessage, ChildStatus, CloseReason, ConnId, ListenOn, NetError,
    SocketOption, TlsInfo, TlsLoaded, Token,
};
use std::collections::btree_map::Entry;
use std::net::{IpAddr, SocketAddr};

/// How long a connect waits for an answer.
const CONNECT_TIMEOUT: u64 = 60_000_000_000;
/// How long a connect to an address of no host takes to fail.
const UNREACHABLE_AFTER: u64 = 1_000_000;

impl Process {
    pub(crate) fn perform_actions(&mut self, core: &mut Core) {
        if !self.out.has_actions() {
            return;
        }
        // A simulated process has no such settings.
        self.out.take_host();
        let mut actions = Vec::new();
        self.out.take_actions(&mut actions);
        for action in actions {
            self.perform(action, core);
        }
    }

    fn perform(&mut self, action: Action, core: &mut Core) {
        match action {
            Action::Listen { token, on, .. } => self.listen(token, on, core),
            Action::SetTlsMode { token, mode } => {
                let listeners = core.network.listeners.values_mut();
                for (.., tls) in listeners.filter(|(p, _, t, _)| (*p, *t) == (self.id, token)) {
                    *tls = mode == machine::TlsMode::Required;
                }
            }
            Action::Unlisten { token } => {
                let id = self.id;
                core.network.listeners.retain(|_, (p, _, t, _)| (*p, *t) != (id, token));
            }
            Action::Connect { token, to, from } => self.connect(token, &[to], from, false, core),
            Action::ConnectAny { token, to, from } => self.connect(token, &to, from, false, core),
            Action::ConnectTls { token, to, from, .. } => {
                self.connect(token, &to, from, true, core)
            }
            // Each connection of a tunnel is a stream of its own.
            Action::StartTunnel { conn, name } => self.start_tunnel(conn, name, core),
            Action::AcceptTunnel { conn, reply } => self.out.queue(conn, reply),
            Action::ConnectInTunnel { token, name } => self.connect_in_tunnel(token, name, core),
            // Certificates are not simulated.
            Action::LoadTls { ticket, .. } => {
                let loaded = Box::new(TlsLoaded::Ok(TlsInfo::default()));
                let job = machine::Job::new(move |_| loaded);
                self.deliver_after(1_000_000, Incoming::JobDone(ticket, job), core);
            }
            // Pipes and Unix sockets are not simulated.
            Action::ConnectInProcess { token, address, .. } => {
                self.connect(token, &[address], None, false, core);
            }
            Action::ConnectLocal { token, .. } => {
                self.deliver_after(0, Incoming::ConnectFailed(token, NetError::NotFound), core);
            }
            Action::Resolve { token, host } => {
                let named = || core.hosts.iter().filter(|h| h.name == host).map(|h| h.ip).collect();
                let found = core.hosts[self.host.0].dns.get(&host).cloned().unwrap_or_else(named);
                self.deliver_after(200_000, Incoming::Resolved(token, found), core);
            }
            Action::Close { conn, flush } => self.close(conn, flush, core),
            // A stream here has TLS from its beginning, or not at all.
            Action::StartTls { conn, .. } => self.close(conn, false, core),
            Action::HalfClose { conn } => self.half_close(conn, core),
            Action::PauseReads { conn } => {
                if let Some(end) = self.conn(conn) {
                    end.paused = true;
                }
            }
            Action::ResumeReads { conn } => self.resume_reads(conn, core),
            Action::File { ticket, op } => self.file(ticket, op, core),
            Action::Offload { ticket, job } => {
                let cost = core.rng.between(core.job_time.0, core.job_time.1);
                // Each of the two threads runs its jobs in order. The RDB parser relies on that.
                let done = &mut self.jobs_done[usize::from(job.is_awaited())];
                *done = (core.time + cost).max(*done);
                let wait = *done - core.time;
                self.deliver_after(wait, Incoming::JobDone(ticket, job), core);
            }
            // Child processes and probes always succeed.
            Action::Spawn { ticket, .. } | Action::Probe { ticket, .. } => {
                let course = ChildStatus::Ended { status: 0, signal: 0 };
                self.deliver_after(1_000_000, Incoming::Program(ticket, course), core);
            }
            Action::Kill { .. } => {}
            Action::Message { to, message, .. } => self.send_message(to, message, core),
            Action::Log { level, text } => {
                core.record(Some(self.host), format!("machine {} {level:?}: {text}", self.id));
            }
            Action::ResetCounters => self.metrics.reset_counters(),
            // There is no allocator of its own.
            Action::PurgeMemory | Action::SetIoThreads { .. } => {}
            // A stream here continues at once when a cut heals.
            Action::EndWhenSilent { .. } => {}
            // A packet here is as large as what is written at once.
            Action::SetSocketOption { option: SocketOption::Nagle, .. } => {}
            Action::SetSocketOption { option: SocketOption::ResetOnClose, conn } => {
                self.reset_on_close(conn, core);
            }
            Action::Ready | Action::LogAs { .. } => {}
            Action::Stall { span } => self.stall(span.0, core),
            Action::Crash { .. } => self.end.exit = Some(128 + 11),
            Action::Exit { status } => self.end.exit = Some(status),
        }
    }

    /// Delivers an event to this incarnation of the process after a delay.
    fn deliver_after(&self, after: u64, what: Incoming, core: &mut Core) {
        let (process, life) = (self.id, Some(self.incarnation));
        core.schedule(core.time + after, SimEvent::Deliver { process, life, what });
    }

    fn send_message(&self, to: Address, message: AnyMessage, core: &mut Core) {
        let from = Address(self.id);
        let drawn = core.time + core.rng.between(core.message_delay.0, core.message_delay.1);
        let last = core.last_message_arrival.entry((from, to)).or_default();
        *last = drawn.max(*last);
        let (at, life) = (*last, self.incarnation);
        core.schedule(at, SimEvent::Message { from, life, to, message });
    }

    fn listen(&mut self, token: Token, on: ListenOn, core: &mut Core) {
        let ip = core.hosts[self.host.0].ip;
        let (address, tls) = match on {
            ListenOn::Tcp(address) => (address, false),
            ListenOn::Tls(address) => (address, true),
            // Unix sockets, the metrics port and optional TLS are not simulated.
            ListenOn::Unix { .. } | ListenOn::Metrics(_) | ListenOn::Either(_) => {
                let failed = Incoming::ListenFailed(token, NetError::Other(0));
                return self.deliver_after(0, failed, core);
            }
        };
        let mut place = SocketAddr::new(ip, address.port());
        while place.port() == 0
            || address.port() == 0 && core.network.listeners.contains_key(&place)
        {
            place.set_port(core.network.port());
        }
        let ours =
            address.ip() == ip || address.ip().is_unspecified() || address.ip().is_loopback();
        let answer = if !ours {
            Incoming::ListenFailed(token, NetError::AddressNotAvailable)
        } else if let Entry::Vacant(free) = core.network.listeners.entry(place) {
            free.insert((self.id, self.incarnation, token, tls));
            Incoming::Listening(token, place)
        } else {
            Incoming::ListenFailed(token, NetError::AddressInUse)
        };
        self.deliver_after(0, answer, core);
    }

    fn connect(
        &mut self,
        token: Token,
        to: &[SocketAddr],
        from: Option<IpAddr>,
        tls: bool,
        core: &mut Core,
    ) {
        // A simulated host name has exactly one address.
        let Some(to) = to.first() else {
            return self.deliver_after(0, Incoming::ConnectFailed(token, NetError::NotFound), core);
        };
        let own = core.hosts[self.host.0].ip;
        let ip = if to.ip().is_loopback() { own } else { to.ip() };
        let Some(target) = core.hosts.iter().position(|h| h.ip == ip) else {
            let failed = Incoming::ConnectFailed(token, NetError::Unreachable);
            return self.deliver_after(UNREACHABLE_AFTER, failed, core);
        };
        if from.is_some_and(|from| from != own && !from.is_unspecified()) {
            let failed = Incoming::ConnectFailed(token, NetError::AddressNotAvailable);
            return self.deliver_after(0, failed, core);
        }
        let local = SocketAddr::new(own, core.network.port());
        let stream = core.network.add(Stream {
            ends: [
                End::new(self.host, Holder::Nobody, local),
                End::new(HostId(target), Holder::Nobody, SocketAddr::new(ip, to.port())),
            ],
            token,
            tls,
        });
        let id = self.add_conn(stream, 0);
        if let Some(state) = core.network.streams.get_mut(&stream) {
            state.ends[0].holder = Holder::Process(self.id, self.incarnation, id);
        }
        core.transmit(stream, 0, Packet::Syn);
        core.schedule(core.time + CONNECT_TIMEOUT, SimEvent::ConnectTimeout(stream));
    }

    fn start_tunnel(&mut self, id: ConnId, name: Token, core: &Core) {
        if let Some(conn) = self.conn(id)
            && let Some(stream) = core.network.streams.get(&conn.stream)
        {
            conn.tunnel = Some(name);
            self.tunnels.insert(name, stream.ends[1].address);
        }
    }

    /// A tunnel ends with its last connection.
    fn connect_in_tunnel(&mut self, token: Token, name: Token, core: &mut Core) {
        let is_open = self.conns.iter().flatten().any(|conn| conn.tunnel == Some(name));
        let Some(&to) = self.tunnels.get(&name).filter(|_| is_open) else {
            return self.deliver_after(0, Incoming::ConnectFailed(token, NetError::Reset), core);
        };
        self.connect(token, &[to], None, false, core);
        let stream = core.network.next;
        if let Some(conn) = self.conns.iter_mut().flatten().find(|conn| conn.stream == stream) {
            conn.tunnel = Some(name);
        }
    }

    fn resume_reads(&mut self, id: ConnId, core: &mut Core) {
        if let Some(conn) = self.conn(id) {
            (conn.paused, conn.at_eof) = (false, false);
            conn.offer = true;
            self.ready(id, core);
        }
    }

    fn reset_on_close(&mut self, id: ConnId, core: &mut Core) {
        if let Some(conn) = self.conn(id)
            && let Some(stream) = core.network.streams.get_mut(&conn.stream)
        {
            stream.ends[conn.side].resets_on_close = true;
        }
    }

    fn half_close(&mut self, id: ConnId, core: &mut Core) {
        if let Some(conn) = self.conn(id) {
            core.transmit(conn.stream, conn.side, Packet::Fin);
        }
    }

    pub(crate) fn close(&mut self, id: ConnId, flush: bool, core: &mut Core) {
        let queued = self.out.queued(id) > 0;
        let Some(conn) = self.conn(id) else { return };
        if flush {
            conn.closing = true;
            if queued {
                self.touched.push(id);
                return;
            }
        }
        self.end(id, CloseReason::Local, core);
    }
}
