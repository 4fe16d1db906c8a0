//! Dispatches scheduled events: event-loop iterations, packets, file completions and messages.

use crate::core::{Core, InboundPolicy, SimEvent};
use crate::network::{Holder, InFlight, Packet, StreamId};
use crate::process::{Incoming, Process};
use machine::{NetError, Peer};
use std::time::Instant;

/// Executes one event.
pub(crate) fn dispatch(what: SimEvent, core: &mut Core, processes: &mut [Process]) {
    match what {
        SimEvent::Turn { process, life } => {
            let id = process;
            let process = &mut processes[id as usize];
            if process.incarnation == life {
                let begun = core.hosts[process.host.0].cpu.map(|cpu| (cpu, Instant::now()));
                process.turn(core);
                core.hosts[process.host.0].cpu = begun.map(|(cpu, at)| cpu + at.elapsed());
                if process.machine.is_none() {
                    end_process_group(id, core, processes);
                }
            }
        }
        SimEvent::Packet(flight) => arrive(flight, core, processes),
        SimEvent::File { process, life, ticket, op } => {
            let process = &mut processes[process as usize];
            if process.incarnation == life && process.machine.is_some() {
                process.file_ends(ticket, op, core);
            }
        }
        SimEvent::LogSync { process, life, ticket, sync } => {
            let process = &mut processes[process as usize];
            if process.incarnation == life && process.machine.is_some() {
                process.log_sync(ticket, sync, core);
            }
        }
        SimEvent::Deliver { process, life, what } => {
            if let Some(process) = processes.get_mut(process as usize)
                && life.is_none_or(|life| life == process.incarnation)
            {
                process.receive(what, core);
            }
        }
        SimEvent::Message { from, life, to, message } => {
            // State machines that exchange messages share a process, so messages die with it. Those
            // sent before a clean exit are still delivered.
            let sent = processes.get(from.0 as usize).is_some_and(|sender| {
                let exited = sender.end.exit.is_some() && sender.incarnation == life + 1;
                sender.incarnation == life || exited
            });
            if let Some(process) = processes.get_mut(to.0 as usize).filter(|_| sent) {
                process.receive(Incoming::Message(from, message), core);
            }
        }
        SimEvent::ConnectTimeout(stream) => {
            fail_connect(stream, NetError::TimedOut, core, processes);
        }
    }
}

/// Ends the state machines that share a process with one that has exited.
fn end_process_group(exited: u32, core: &mut Core, processes: &mut [Process]) {
    let Some(united) = core.process_groups.iter().find(|all| all.contains(&exited)) else { return };
    for other in united.clone() {
        let process = &mut processes[other as usize];
        if process.machine.is_some() {
            process.die(core);
        }
    }
}

fn arrive(flight: InFlight, core: &mut Core, processes: &mut [Process]) {
    let InFlight { stream, from, number, packet } = flight;
    let Some((source, target)) = core.network.route(stream, from) else { return };
    if core.network.cuts.contains(&(source, target)) {
        core.network.stalled.push(InFlight { stream, from, number, packet });
        return;
    }
    let up = core.hosts[target.0].up;
    let Some(state) = core.network.streams.get_mut(&stream) else { return };
    let end = &mut state.ends[1 - from];
    if !up {
        end.lost = true;
        return;
    }
    if end.holder == Holder::Vanished && matches!(packet, Packet::Syn) {
        // A rebooted kernel treats the SYN as a new connection.
        end.holder = Holder::Nobody;
    }
    if end.holder == Holder::Vanished {
        // A rebooted kernel does not know this connection and resets it.
        end.holder = Holder::Closed;
        core.transmit(stream, 1 - from, Packet::Unknown);
        return;
    }
    if matches!(packet, Packet::Unknown) {
        return accept_packet(stream, 1 - from, packet, core, processes);
    }
    for packet in end.arrive(number, packet) {
        accept_packet(stream, 1 - from, packet, core, processes);
    }
}

/// A packet reaches end `side` of a stream, in order.
fn accept_packet(
    stream: StreamId,
    side: usize,
    packet: Packet,
    core: &mut Core,
    processes: &mut [Process],
) {
    let Some(state) = core.network.streams.get_mut(&stream) else { return };
    let end = &mut state.ends[side];
    let held = matches!(end.holder, Holder::Process(..));
    match packet {
        Packet::Syn => return accept_connect(stream, core, processes),
        Packet::SynAck => return connected(stream, core, processes),
        Packet::Refused => return fail_connect(stream, NetError::Refused, core, processes),
        Packet::Data(_) if !held => {
            core.transmit(stream, side, Packet::Reset);
            return;
        }
        Packet::Data(bytes) if end.received.is_empty() => end.received = bytes,
        Packet::Data(mut bytes) => end.received.append(&mut bytes),
        Packet::WindowUpdate(n) => {
            let blocked = end.space == 0;
            end.space += n;
            // As in real kernels, only a blocked writer is notified of free space.
            if !blocked {
                return;
            }
        }
        Packet::Fin => end.finished = true,
        Packet::Reset | Packet::Unknown if side == 0 && !end.has_received() => {
            return fail_connect(stream, NetError::Reset, core, processes);
        }
        Packet::Reset | Packet::Unknown => end.failed = Some(NetError::Reset),
    }
    notify_ready(stream, side, core, processes);
}

/// Notifies the process that holds this end that it is ready.
pub(crate) fn notify_ready(
    stream: StreamId,
    side: usize,
    core: &mut Core,
    processes: &mut [Process],
) {
    let Some(state) = core.network.streams.get(&stream) else { return };
    if let Holder::Process(process, life, conn) = state.ends[side].holder {
        let process = &mut processes[process as usize];
        if process.incarnation == life {
            process.ready(conn, core);
        }
    }
}

fn accept_connect(stream: StreamId, core: &mut Core, processes: &mut [Process]) {
    let Some(state) = core.network.streams.get_mut(&stream) else { return };
    let (remote, local) = (state.ends[0].address, state.ends[1].address);
    if matches!(state.ends[0].holder, Holder::Closed | Holder::Vanished) {
        // The connecting side has died or timed out.
        state.ends[1].holder = Holder::Closed;
        core.network.sweep(stream);
        return;
    }
    let inside = state.ends[0].host == state.ends[1].host;
    let door = if inside { InboundPolicy::Open } else { core.hosts[state.ends[1].host.0].inbound };
    let listener = core.network.listeners.get(&local).copied();
    let listener = listener.filter(|_| door != InboundPolicy::Shut);
    let Some((process, life, token, _)) = listener.filter(|(.., tls)| *tls == state.tls) else {
        state.ends[1].holder = Holder::Closed;
        // The TCP connection is accepted, and closed before any handshake completes.
        let is_accepted = listener.is_some() || door == InboundPolicy::Answered;
        if is_accepted && state.tls {
            core.transmit(stream, 1, Packet::Reset);
        } else if is_accepted {
            core.transmit(stream, 1, Packet::SynAck);
            core.transmit(stream, 1, Packet::Fin);
        } else {
            core.transmit(stream, 1, Packet::Refused);
        }
        return;
    };
    let process = &mut processes[process as usize];
    let conn = process.add_conn(stream, 1);
    state.ends[1].holder = Holder::Process(process.id, life, conn);
    process.receive(Incoming::Accepted(conn, token, Peer::Tcp { remote, local }), core);
    core.transmit(stream, 1, Packet::SynAck);
}

fn connected(stream: StreamId, core: &mut Core, processes: &mut [Process]) {
    let Some(state) = core.network.streams.get(&stream) else { return };
    let peer = Peer::Tcp { remote: state.ends[1].address, local: state.ends[0].address };
    let Holder::Process(process, life, conn) = state.ends[0].holder else {
        core.transmit(stream, 0, Packet::Reset);
        return;
    };
    let (token, process) = (state.token, &mut processes[process as usize]);
    if process.incarnation == life {
        process.receive(Incoming::Connected(conn, token, peer), core);
    }
}

/// Fails a connection attempt that timed out, was refused or was reset.
pub(crate) fn fail_connect(
    stream: StreamId,
    why: NetError,
    core: &mut Core,
    processes: &mut [Process],
) {
    let Some(state) = core.network.streams.get_mut(&stream) else { return };
    let token = state.token;
    let Holder::Process(process, life, id) = state.ends[0].holder else { return };
    let process = &mut processes[process as usize];
    let answered = state.ends[0].has_received();
    if process.incarnation != life || (why == NetError::TimedOut && answered) {
        return;
    }
    state.ends[0].holder = Holder::Closed;
    state.ends[0].failed = Some(why);
    process.conns[id.0 as usize] = None;
    process.over.push(id);
    process.receive(Incoming::ConnectFailed(token, why), core);
    core.network.sweep(stream);
}
