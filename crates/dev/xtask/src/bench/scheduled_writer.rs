//! An open-loop writer that follows MOVED between nodes.
//!
//! A latency counts from the time at which a SET was due until it has succeeded on any node. A
//! stall therefore affects every request that falls into it.

use super::load::transferred;
use anyhow::{Result, bail, ensure};
use hdrhistogram::Histogram;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::setpriority_process;
use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use testkit::measured::connect;

/// The connection to one node.
struct Link {
    stream: TcpStream,
    unsent: Vec<u8>,
    unread: Vec<u8>,
    /// The numbers of the SETs without a reply.
    pending: VecDeque<usize>,
}

/// What is sent, and when.
pub(crate) struct ScheduledWriter<'a> {
    /// The first node has the slots. MOVED leads to the next node.
    pub(crate) ports: &'a [u16],
    /// SETs per second.
    pub(crate) rate: u32,
    /// The SETs that are due are sent this often.
    pub(crate) period: Duration,
    /// The key of the SET with this number.
    pub(crate) key: &'a (dyn Fn(usize) -> String + Sync),
    pub(crate) value: &'a [u8],
}

impl ScheduledWriter<'_> {
    /// Writes until `is_done`, and returns the latencies in nanoseconds.
    pub(crate) fn run(&self, is_done: &AtomicBool) -> Result<Histogram<u64>> {
        // Without this priority, which needs root, the generator's own delays add to the latencies.
        let _ = setpriority_process(None, -20);
        let mut links =
            self.ports.iter().map(|port| Link::open(*port)).collect::<Result<Vec<_>>>()?;
        let mut latencies = Histogram::new_with_bounds(1_000, 60_000_000_000, 3)?;
        let (began, burst) = (Instant::now(), (self.period * self.rate).as_secs() as usize);
        let due = |number: usize| began + self.period * (number / burst) as u32;
        let (mut sent, mut owner, mut buffer) = (0, 0, vec![0; 64 << 10]);
        while !is_done.load(Relaxed) || links.iter().any(|link| !link.pending.is_empty()) {
            while !is_done.load(Relaxed) && due(sent) <= Instant::now() {
                self.queue(&mut links[owner], sent);
                sent += 1;
            }
            for link in links.iter_mut().filter(|link| !link.unsent.is_empty()) {
                let written = transferred(link.stream.write(&link.unsent))?.unwrap_or(0);
                link.unsent.drain(..written);
            }
            let timeout = Timespec::try_from(due(sent).saturating_duration_since(Instant::now()))?;
            let sockets = links.iter().map(|link| PollFd::new(&link.stream, PollFlags::IN));
            poll(&mut Vec::from_iter(sockets), Some(&timeout))?;
            for node in 0..links.len() {
                let replies = links[node].receive(&mut buffer)?;
                for reply in replies.split_inclusive(|byte| *byte == b'\n') {
                    match links[node].pending.pop_front() {
                        Some(number) if reply == b"+OK\r\n" => {
                            latencies.saturating_record(due(number).elapsed().as_nanos() as u64);
                        }
                        Some(number) if reply.starts_with(b"-MOVED") => {
                            owner = (node + 1) % links.len();
                            self.queue(&mut links[owner], number);
                        }
                        _ => bail!("a SET failed: {}", reply.escape_ascii()),
                    }
                }
            }
            if let Some(oldest) = links.iter().filter_map(|link| link.pending.front()).min() {
                ensure!(due(*oldest).elapsed() < testkit::TIMEOUT, "the server does not reply");
            }
        }
        Ok(latencies)
    }

    fn queue(&self, link: &mut Link, number: usize) {
        let key = (self.key)(number);
        wire::request::encode::<[u8]>(&[b"SET", key.as_bytes(), self.value], &mut link.unsent);
        link.pending.push_back(number);
    }
}

impl Link {
    fn open(port: u16) -> Result<Self> {
        let stream = connect(port)?;
        stream.set_nonblocking(true)?;
        Ok(Link { stream, unsent: Vec::new(), unread: Vec::new(), pending: VecDeque::new() })
    }

    /// The complete replies that have arrived.
    fn receive(&mut self, buffer: &mut [u8]) -> Result<Vec<u8>> {
        let count = transferred(self.stream.read(buffer))?.unwrap_or(0);
        self.unread.extend_from_slice(&buffer[..count]);
        let end = self.unread.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        Ok(self.unread.drain(..end).collect())
    }
}
