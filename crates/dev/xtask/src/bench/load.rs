//! The load generator: one thread, non-blocking sockets, a closed loop on every connection.
//!
//! It must outrun any server, so it parses nothing while it measures: all replies of a case have
//! one length, and counting bytes is enough once [`Load::verify`] has read the first ones in full.
//! Only a mixed load has hits and misses, which [`Hits`] counts.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use hdrhistogram::Histogram;
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use rustix::fd::OwnedFd;
use testkit::client::requests;
use testkit::connection::Transport;
use testkit::measured::connect;

use super::batch::{Batch, Keys, expected_reply};
use super::options::{Case, Operation};

/// The reply timeout.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeouts of one poll.
const BUSY_POLL: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };
const SLEEP: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

/// Connections to one server, each with the pipeline of the case at hand.
pub(crate) struct Load {
    epoll: OwnedFd,
    links: Vec<Link>,
    buffer: Vec<u8>,
    /// Ends every pipeline of SETs, and is not counted as a command.
    pub(crate) wait: Option<Wait>,
    /// If present, it gets the nanoseconds that each pipeline of the last run has taken.
    pub(crate) latencies: Option<Histogram<u64>>,
    /// Servers run on the generator's core too, so it sleeps while it waits for replies.
    pub(crate) shares_core: bool,
}

/// Commands that wait for replicas, and their replies.
#[derive(Clone, Copy)]
pub(crate) struct Wait(&'static [&'static str], &'static str);

impl Wait {
    pub(crate) const ONE_REPLICA: Wait = Wait(&["WAIT 1 0"], ":1\r\n");
    /// A Valkey replica reports an fsync only with its next acknowledgement. Without the WAIT
    /// before it, each WAITAOF would therefore take a second.
    pub(crate) const THREE_DISKS: Wait =
        Wait(&["WAIT 2 0", "WAITAOF 1 2 0"], ":2\r\n*2\r\n:1\r\n:2\r\n");
}

struct Link {
    stream: Box<dyn Transport>,
    /// The socket of `stream`, for its options.
    socket: TcpStream,
    batch: Batch,
    /// Bytes of the batch that have been sent.
    written: usize,
    /// How many bytes of replies are still to come.
    awaited: usize,
    /// Present in a mixed load.
    hits: Option<Hits>,
    began: Instant,
}

/// One case, ready to be run over a [`Load`].
pub(crate) struct Work<'a> {
    pub(crate) case: Case,
    pub(crate) value: &'a [u8],
    pub(crate) keys: &'a mut Keys,
}

impl Load {
    /// Opens the connections, with TLS if a client configuration is given.
    pub(crate) fn connect(
        port: u16,
        connections: usize,
        tls: Option<&tls::Client>,
    ) -> Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut links = Vec::new();
        for index in 0..connections {
            let socket = connect(port)?;
            // Edge-triggered: a link reads until it has all it awaits, so no edge is missed, and
            // no call is needed to say when it wants to write.
            let flags = epoll::EventFlags::IN | epoll::EventFlags::OUT | epoll::EventFlags::ET;
            epoll::add(&epoll, &socket, epoll::EventData::new_u64(index as u64), flags)?;
            let plain = socket.try_clone()?;
            let stream: Box<dyn Transport> = match tls {
                Some(client) => Box::new(tls::Stream::new(plain, client.connect(None)?)?),
                None => Box::new(plain),
            };
            let batch = Batch::new(Operation::Get, 0, b"", 0);
            let began = Instant::now();
            links.push(Link { stream, socket, batch, written: 0, awaited: 0, hits: None, began });
        }
        let buffer = vec![0; 256 << 10];
        Ok(Self { epoll, links, buffer, wait: None, latencies: None, shares_core: false })
    }

    /// Creates a typical application user, and authenticates every connection as it.
    pub(crate) fn log_in_restricted(&mut self) -> Result<()> {
        let create = "ACL SETUSER bench reset on >pw ~other:* ~key:* +@read +@write -@dangerous";
        for link in &mut self.links {
            link.stream.write_all(&requests([create, "AUTH bench pw"]))?;
            let mut replies = [0; 10];
            link.stream.read_exact(&mut replies).context("authenticating")?;
            if replies != *b"+OK\r\n+OK\r\n" {
                bail!("wrong reply to ACL SETUSER or AUTH: {}", replies.escape_ascii());
            }
        }
        Ok(())
    }

    /// Encodes the case's pipelines, sends one over every connection, and checks the replies byte
    /// for byte.
    pub(crate) fn verify(&mut self, work: &mut Work<'_>) -> Result<()> {
        let Case { operation, depth } = work.case;
        let (expected, wait) = (self.expected_replies(work), self.wait_after(operation));
        let mut replies = vec![0; expected.len()];
        for (client, link) in self.links.iter_mut().enumerate() {
            link.batch = Batch::new(operation, depth, work.value, client);
            link.hits = (operation == Operation::Mixed).then(|| Hits::new(work.value));
            if link.hits.is_some() {
                continue;
            }
            if let Some(Wait(lines, _)) = wait {
                link.batch.append_wait(lines);
            }
            link.batch.draw(work.keys);
            link.socket.set_nonblocking(false)?;
            link.stream.write_all(link.batch.bytes())?;
            link.stream.read_exact(&mut replies).context("reading the first replies")?;
            if replies != expected {
                let start = &replies[..replies.len().min(80)];
                bail!("wrong reply to {}: {}", work.case.name(), start.escape_ascii());
            }
            link.socket.set_nonblocking(true)?;
        }
        Ok(())
    }

    fn wait_after(&self, operation: Operation) -> Option<Wait> {
        self.wait.filter(|_| operation == Operation::Set)
    }

    /// The replies to one pipeline.
    fn expected_replies(&self, work: &Work<'_>) -> Vec<u8> {
        let mut replies = expected_reply(work.case.operation, work.value).repeat(work.case.depth);
        if let Some(Wait(_, reply)) = self.wait_after(work.case.operation) {
            replies.extend_from_slice(reply.as_bytes());
        }
        replies
    }

    /// Sends `requests` commands (rounded up to full pipelines) and awaits their replies. Returns
    /// their number and the elapsed time. Call [`Self::verify`] first, to encode the pipelines.
    pub(crate) fn run(&mut self, work: &mut Work<'_>, requests: u64) -> Result<(u64, Duration)> {
        let (depth, replies) = (work.case.depth, self.expected_replies(work));
        let expect = Expect { bytes: replies.len(), first: replies[0] };
        let batches = requests.div_ceil(depth as u64);
        let mut to_send = batches;
        let mut to_finish = batches;
        self.latencies.iter_mut().for_each(Histogram::reset);
        let start = Instant::now();
        for link in &mut self.links {
            if to_send > 0 {
                to_send -= 1;
                link.begin(work.keys, expect.bytes)?;
            }
        }
        let mut events = Vec::with_capacity(self.links.len());
        while to_finish > 0 {
            let step = if self.shares_core { SLEEP } else { BUSY_POLL };
            wait_in_steps(&self.epoll, &mut events, step)?;
            for event in events.drain(..) {
                let link = &mut self.links[event.data.u64() as usize];
                link.write()?;
                if link.awaited == 0 || !link.read(&mut self.buffer, &expect)? {
                    continue;
                }
                to_finish -= 1;
                if let Some(latencies) = &mut self.latencies {
                    latencies.record(link.began.elapsed().as_nanos() as u64)?;
                }
                if to_send > 0 {
                    to_send -= 1;
                    link.begin(work.keys, expect.bytes)?;
                }
            }
        }
        Ok((batches * depth as u64, start.elapsed()))
    }
}

/// The expected replies to one pipeline.
struct Expect {
    bytes: usize,
    first: u8,
}

/// Finds the hits among replies that are otherwise `+OK` or a null, both of five bytes.
struct Hits {
    /// The bytes that a hit has in addition.
    extra: usize,
    /// The start of the current reply, and the number of bytes to skip before it.
    head: Vec<u8>,
    skip: usize,
}

impl Hits {
    const HEAD: usize = 5;

    fn new(value: &[u8]) -> Self {
        let extra = expected_reply(Operation::Get, value).len() - Self::HEAD;
        Hits { extra, head: Vec::new(), skip: 0 }
    }

    /// By how much the hits that begin in `input` lengthen the replies.
    fn additional_bytes(&mut self, mut input: &[u8]) -> Result<usize> {
        let mut additional = 0;
        while !input.is_empty() {
            let skipped = self.skip.min(input.len());
            let (head, rest) = input[skipped..]
                .split_at((Self::HEAD - self.head.len()).min(input.len() - skipped));
            (self.skip, input) = (self.skip - skipped, rest);
            self.head.extend_from_slice(head);
            match &self.head[..] {
                head if head.len() < Self::HEAD => continue,
                b"+OK\r\n" | b"$-1\r\n" => {}
                [b'$', ..] => (self.skip, additional) = (self.extra, additional + self.extra),
                head => bail!("an unexpected reply: {}", head.escape_ascii()),
            }
            self.head.clear();
        }
        Ok(additional)
    }
}

/// Busy-polls for events. If the generator slept, the server would spend CPU time on waking it,
/// especially in a virtual machine. This core has no other work.
pub(crate) fn wait(epoll: &OwnedFd, events: &mut Vec<epoll::Event>) -> Result<()> {
    wait_in_steps(epoll, events, BUSY_POLL)
}

fn wait_in_steps(epoll: &OwnedFd, events: &mut Vec<epoll::Event>, step: Timespec) -> Result<()> {
    let mut since = None;
    loop {
        match epoll::wait(epoll, spare_capacity(events), Some(&step)) {
            Ok(0) => {}
            Ok(_) => return Ok(()),
            Err(rustix::io::Errno::INTR) => continue,
            Err(error) => return Err(error).context("waiting for replies"),
        }
        if since.get_or_insert_with(Instant::now).elapsed() > REPLY_TIMEOUT {
            bail!(
                "no reply in {REPLY_TIMEOUT:?}: the server hangs, or a reply has the wrong length"
            );
        }
    }
}

impl Link {
    fn begin(&mut self, keys: &mut Keys, awaited: usize) -> Result<()> {
        self.batch.draw(keys);
        self.written = 0;
        self.awaited = awaited;
        self.began = Instant::now();
        self.write()
    }

    fn write(&mut self) -> Result<()> {
        while self.written < self.batch.bytes().len() && self.awaited > 0 {
            let unsent = &self.batch.bytes()[self.written..];
            let Some(count) = transferred(self.stream.write(unsent))? else { break };
            self.written += count;
        }
        Ok(())
    }

    /// Whether the last reply of the pipeline has come.
    fn read(&mut self, buffer: &mut [u8], expect: &Expect) -> Result<bool> {
        while let Some(count) = transferred(self.stream.read(buffer))? {
            if let Some(hits) = &mut self.hits {
                self.awaited += hits.additional_bytes(&buffer[..count])?;
            }
            let starts = self.hits.is_none() && self.awaited == expect.bytes;
            if count > self.awaited || starts && buffer[0] != expect.first {
                bail!("an unexpected reply: {}", buffer[..count.min(80)].escape_ascii());
            }
            self.awaited -= count;
            if self.awaited == 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The byte count of a read or write on a non-blocking socket; `None` if the call would block.
pub(crate) fn transferred(result: std::io::Result<usize>) -> Result<Option<usize>> {
    match result {
        Ok(0) => bail!("the server closed a connection"),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        result => Ok(Some(result?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hits_are_found_however_the_replies_are_split() {
        let replies = b"+OK\r\n$3\r\n$-1\r\n$-1\r\n$3\r\n+OK\r\n";
        for size in 1..=replies.len() {
            let mut hits = Hits::new(b"abc");
            let pieces = replies.chunks(size).map(|piece| hits.additional_bytes(piece).unwrap());
            assert_eq!(4 * Hits::HEAD + pieces.sum::<usize>(), replies.len());
        }
        assert!(Hits::new(b"abc").additional_bytes(b"-OOM command not allowed\r\n").is_err());
    }
}
