//! An open-loop writer that follows MOVED between two nodes.
//!
//! A wait counts from the time at which a SET was due until it has succeeded on either node.

use super::tail_latency::unless_blocked;
use anyhow::{Result, bail, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::setpriority_process;
use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The SETs that are due are sent this often.
const PERIOD: Duration = Duration::from_micros(500);
/// A prime, so that successive SETs have keys in different slots.
const STRIDE: usize = 104_729;

/// The connection to one node.
struct Link {
    stream: TcpStream,
    unsent: Vec<u8>,
    unread: Vec<u8>,
    /// The numbers of the SETs without a reply.
    pending: VecDeque<usize>,
}

/// The connections, and which of them has the slots.
pub(crate) struct RedirectedWriter<'k> {
    links: [Link; 2],
    owner: usize,
    keys: &'k [String],
    value: &'k [u8],
}

impl<'k> RedirectedWriter<'k> {
    /// Connects to both nodes. The first has the slots.
    pub(crate) fn connect(ports: [u16; 2], keys: &'k [String], value: &'k [u8]) -> Result<Self> {
        let link = |port| -> Result<Link> {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            Ok(Link { stream, unsent: Vec::new(), unread: Vec::new(), pending: VecDeque::new() })
        };
        Ok(RedirectedWriter { links: [link(ports[0])?, link(ports[1])?], owner: 0, keys, value })
    }

    /// Sends `rate` SETs per second until `is_done`, and returns the longest wait.
    pub(crate) fn run(mut self, rate: u32, is_done: &AtomicBool) -> Result<Duration> {
        // Without this priority, which needs root, the generator's own delays add to the waits.
        let _ = setpriority_process(None, -20);
        let (began, burst) = (Instant::now(), (PERIOD * rate).as_secs() as usize);
        let due = |number: usize| began + PERIOD * (number / burst) as u32;
        let (mut sent, mut longest, mut buffer) = (0, Duration::ZERO, vec![0; 64 << 10]);
        while !is_done.load(Relaxed) || self.links.iter().any(|link| !link.pending.is_empty()) {
            while !is_done.load(Relaxed) && due(sent) <= Instant::now() {
                self.queue(sent);
                sent += 1;
            }
            for link in self.links.iter_mut().filter(|link| !link.unsent.is_empty()) {
                let written = unless_blocked(link.stream.write(&link.unsent))?.unwrap_or(0);
                link.unsent.drain(..written);
            }
            let timeout = Timespec::try_from(due(sent).saturating_duration_since(Instant::now()))?;
            let mut sockets =
                self.links.each_ref().map(|it| PollFd::new(&it.stream, PollFlags::IN));
            poll(&mut sockets, Some(&timeout))?;
            for node in 0..2 {
                let oldest = self.receive(node, &mut buffer)?;
                longest = longest.max(oldest.map_or(Duration::ZERO, |it| due(it).elapsed()));
            }
            let oldest = self.links.iter().filter_map(|link| link.pending.front()).min();
            ensure!(oldest.is_none_or(|it| due(*it).elapsed() < testkit::TIMEOUT), "no reply");
        }
        Ok(longest)
    }

    fn queue(&mut self, number: usize) {
        let (key, link) =
            (&self.keys[number * STRIDE % self.keys.len()], &mut self.links[self.owner]);
        wire::request::encode::<[u8]>(&[b"SET", key.as_bytes(), self.value], &mut link.unsent);
        link.pending.push_back(number);
    }

    /// Handles a node's replies, and returns the number of the oldest SET that has succeeded.
    fn receive(&mut self, node: usize, buffer: &mut [u8]) -> Result<Option<usize>> {
        let link = &mut self.links[node];
        let Some(len) = unless_blocked(link.stream.read(buffer))? else { return Ok(None) };
        ensure!(len > 0, "a node has closed the connection");
        link.unread.extend_from_slice(&buffer[..len]);
        let end = link.unread.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let (replies, mut oldest) = (link.unread.drain(..end).collect::<Vec<u8>>(), None);
        for reply in replies.split_inclusive(|byte| *byte == b'\n') {
            match self.links[node].pending.pop_front() {
                Some(number) if reply == b"+OK\r\n" => {
                    oldest = Some(oldest.map_or(number, |oldest: usize| oldest.min(number)));
                }
                Some(number) if reply.starts_with(b"-MOVED") => {
                    self.owner = 1 - node;
                    self.queue(number);
                }
                _ => bail!("a SET failed: {}", reply.escape_ascii()),
            }
        }
        Ok(oldest)
    }
}
