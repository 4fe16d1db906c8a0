//! Input: order, keeping, bodies, pauses.

use super::Machines;
use super::probe::{Cx, LASTS, client, matches, say, send, server, word};
use crate::{Action, ConnId, Event, Machine, Out, Span, TURN_INPUT};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use core::net::IpAddr;

/// A client that sends the first `len` bytes of the stream on each of `count` connections, and
/// passes when all of them are closed.
fn sender(count: usize, len: usize) -> Box<dyn Machine + Send> {
    let mut open = count;
    client(count as u64, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Connected { conn, .. } => send(conn, 0, len, out),
        Event::Closed { .. } => {
            open -= 1;
            if open == 0 {
                cx.pass();
            }
        }
        _ => {}
    })
}

pub(super) fn order(ips: &[IpAddr]) -> Machines {
    const LEN: usize = 1_000_000;
    let (mut got, mut turn) = (0, 0);
    let taker = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Received { conn, bytes } => {
            cx.check(!bytes.is_empty(), "nothing was received");
            cx.check(matches(bytes, got), "bytes out of order");
            got += bytes.len();
            turn += bytes.len();
            cx.check(turn <= TURN_INPUT, "too much in one turn");
            out.consumed(bytes.len());
            if got == LEN {
                out.close(conn);
            }
        }
        Event::TurnEnd { .. } => turn = 0,
        Event::Closed { .. } => {
            cx.check(got == LEN, "closed before all had come");
            cx.pass();
        }
        _ => {}
    };
    alloc::vec![server(ips[0], taker), sender(1, LEN)]
}

pub(super) fn keep(ips: &[IpAddr]) -> Machines {
    const LEN: usize = 300_000;
    let (mut done, mut rest) = (0, 0);
    let taker = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| {
        if let Event::Received { conn, bytes } = event {
            cx.check(bytes.len() > rest, "nothing new was offered");
            cx.check(matches(bytes, done), "not what was kept and what follows");
            // Sometimes a little is left, sometimes much, at times all of it.
            let use_up = if done + bytes.len() == LEN { bytes.len() } else { bytes.len() / 7 * 5 };
            out.consumed(use_up);
            done += use_up;
            rest = bytes.len() - use_up;
            if done == LEN {
                out.close(conn);
                cx.pass();
            }
        }
    };
    alloc::vec![server(ips[0], taker), sender(1, LEN)]
}

pub(super) fn offer(ips: &[IpAddr]) -> Machines {
    const LEN: usize = 10_000;
    let mut waiting: Option<ConnId> = None;
    let mut offers = 0;
    let taker = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Received { conn, bytes } => {
            cx.check(matches(bytes, 0), "not what was kept");
            if bytes.len() == LEN {
                offers += 1;
                waiting = Some(conn);
                if offers < 3 {
                    cx.wake_in(Span::millis(1));
                    return;
                }
                out.consumed(LEN);
                out.close(conn);
                cx.pass();
            }
        }
        Event::Wake => {
            if let Some(conn) = waiting.take() {
                out.act(Action::ResumeReads { conn });
            }
        }
        _ => {}
    };
    alloc::vec![server(ips[0], taker), sender(1, LEN)]
}

pub(super) fn bodies(ips: &[IpAddr]) -> Machines {
    const LENGTHS: [usize; 6] = [10, 200_000, 1, 40_000, 65_536, 3_000_000];
    const GAP: usize = 5;
    let total: usize = LENGTHS.iter().map(|l| l + GAP).sum();
    let (mut at, mut next, mut wanted) = (0, 0, None);
    let taker = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Received { conn, bytes } => {
            cx.check(wanted.is_none(), "bytes came instead of the body");
            cx.check(matches(bytes, at), "bytes out of order");
            if bytes.len() < GAP {
                return;
            }
            at += GAP;
            out.consumed(GAP);
            if let Some(len) = LENGTHS.get(next) {
                out.request_body(*len);
                wanted = Some(*len);
                next += 1;
            } else {
                cx.check(bytes.len() == GAP, "too many bytes");
                out.close(conn);
                cx.pass();
            }
        }
        Event::Body { body, .. } => {
            cx.check(wanted.take() == Some(body.len()), "a body of another length");
            cx.check(matches(&body, at), "a body of other bytes");
            at += body.len();
        }
        _ => {}
    };
    alloc::vec![server(ips[0], taker), sender(1, total + GAP)]
}

pub(super) fn pause(ips: &[IpAddr]) -> Machines {
    // More than the buffers of a connection hold at both ends.
    const LEN: usize = 32 << 20;
    let mut conn_at_server = None;
    let (mut got, mut paused) = (0, true);
    let taker = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            conn_at_server = Some(conn);
            out.act(Action::PauseReads { conn });
        }
        Event::Received { conn, bytes } => {
            cx.check(!paused, "received while reads were paused");
            got += bytes.len();
            out.consumed(bytes.len());
            if got == LEN {
                out.close(conn);
                cx.pass();
            }
        }
        event if word(&event).is_some() => {
            paused = false;
            if let Some(conn) = conn_at_server {
                out.act(Action::ResumeReads { conn });
            }
        }
        _ => {}
    };
    let mut to = None;
    let sender = client(1, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Connected { conn, .. } => {
            out.queue(conn, &alloc::vec![0; LEN]);
            to = Some(conn);
            cx.wake_in(Span::millis(200));
        }
        Event::Wake => {
            if let Some(conn) = to {
                cx.check(out.queued(conn) > 0, "the sender was not held up");
            }
            say(0, 1, out);
        }
        Event::Closed { .. } => cx.pass(),
        _ => {}
    });
    alloc::vec![server(ips[0], taker), sender]
}

/// Many send at once, and whatever one of them sends has another one paused, or closed.
/// Many connections have sent something while the machine stood still, and it is slow with half of
/// them.
pub(super) fn crowded(ips: &[IpAddr]) -> Machines {
    const COUNT: usize = 40;
    let (mut conns, mut received): (Vec<ConnId>, Vec<ConnId>) = (Vec::new(), Vec::new());
    let mut stood_still = false;
    let taker = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            conns.push(conn);
            if conns.len() == COUNT {
                for conn in &conns {
                    out.queue(*conn, b"go");
                }
                cx.wake_in(Span(0));
            }
        }
        Event::Wake if !stood_still => {
            stood_still = true;
            // By its end all of them have answered, and time is up.
            out.act(Action::Stall { span: Span::millis(300) });
            cx.wake_in(Span::millis(1));
        }
        Event::Received { conn, bytes } => {
            if bytes == [LASTS] {
                let waiting = received.iter().any(|conn| out.queued(*conn) > 0);
                cx.check(!waiting, "an answer waits for who takes long");
                out.act(Action::Stall { span: Span::millis(1) });
            }
            received.push(conn);
            out.queue(conn, bytes);
            out.consumed(bytes.len());
        }
        Event::Wake => {
            cx.check(received.len() == COUNT, "time was up before what had come");
            cx.pass();
        }
        _ => {}
    };
    let (mut left, mut word) = (COUNT, [b'a', LASTS].into_iter().cycle());
    let answer = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| {
        let Event::Received { conn, bytes } = event else { return };
        out.consumed(bytes.len());
        if bytes == b"go" {
            return out.queue(conn, &[word.next().unwrap_or_default()]);
        }
        left -= 1;
        if left == 0 {
            cx.pass();
        }
    };
    alloc::vec![server(ips[0], taker), client(COUNT as u64, answer)]
}

pub(super) fn others(ips: &[IpAddr]) -> Machines {
    const COUNT: usize = 40;
    const LEN: usize = 200_000;
    // What has come of a connection; none once it is closed.
    let mut got: BTreeMap<ConnId, Option<usize>> = BTreeMap::new();
    let (mut paused, mut ended) = (None, 0);
    let taker = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => _ = got.insert(conn, Some(0)),
        Event::Received { conn, bytes } => {
            let Some(Some(at)) = got.get_mut(&conn) else { return cx.fail("it was closed") };
            cx.check(paused != Some(conn), "it was paused");
            cx.check(matches(bytes, *at), "bytes out of order");
            *at += bytes.len();
            out.consumed(bytes.len());
            if *at == LEN {
                got.insert(conn, None);
                out.close(conn);
            }
            if let Some(conn) = paused.take() {
                out.act(Action::ResumeReads { conn });
            }
            let mut next = got.range_mut(ConnId(conn.0 + 1)..).filter(|(_, got)| got.is_some());
            if let Some((conn, got)) = next.next() {
                if conn.0.is_multiple_of(3) && got.is_some_and(|got| got > LEN / 2) {
                    *got = None;
                    out.close(*conn);
                } else {
                    paused = Some(*conn);
                    out.act(Action::PauseReads { conn: *conn });
                    cx.wake_in(Span::millis(1));
                }
            }
        }
        Event::Wake => {
            if let Some(conn) = paused.take() {
                out.act(Action::ResumeReads { conn });
            }
        }
        Event::Closed { .. } => {
            ended += 1;
            if ended == COUNT {
                cx.pass();
            }
        }
        _ => {}
    };
    alloc::vec![server(ips[0], taker), sender(COUNT, LEN)]
}
