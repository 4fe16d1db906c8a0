//! `--messages`: the CPU time of PUBLISH, by number of subscribers.
//!
//! One connection publishes. It sends the next batch once every subscriber has received the last.

use super::load::{transferred, wait};
use super::options::Options;
use super::{cpu, peers, report};
use anyhow::{Context, Result, ensure};
use rustix::event::epoll;
use rustix::fd::OwnedFd;
use std::io::{Read, Write};
use std::net::TcpStream;
use testkit::Server;
use testkit::client::request;
use testkit::measured::{self, connect, median};

/// Subscribers, messages per batch, batches, and samples per server and round. Where system calls
/// dominate, host noise exceeds the difference between the servers; short alternating samples
/// spread it evenly.
const CASES: [(usize, usize, usize, usize); 6] = [
    (1, 1, 5000, 8),
    (1, 64, 1000, 8),
    (100, 1, 4000, 1),
    (100, 64, 1000, 1),
    (10_000, 1, 50, 1),
    (10_000, 64, 20, 1),
];
/// The maximum CPU time as a multiple of Valkey's: for single messages, where sending dominates,
/// and for batches of 64.
const TARGETS: [f64; 2] = [1.0, 0.6];
const CHANNEL: &str = "news";
/// Bytes in a message.
const SIZE: usize = 64;

/// Measures all programs, prints a line per case, and with `--gate` fails when a target is missed.
pub(crate) fn run(options: &Options) -> Result<()> {
    let programs = peers::programs(options)?;
    let programs: Vec<_> = programs.iter().map(|line| line.with("--maxclients 11000")).collect();
    let servers = measured::start_all(&programs)?;
    let mut head = vec![String::from("subscribers"), String::from("depth")];
    head.extend(servers.iter().map(|server| format!("{} µs", server.name)));
    head.extend([String::from("ratio"), String::from("target")]);
    let (mut rows, mut missed) = (vec![head], Vec::new());
    for (subscribers, depth, batches, turns) in CASES {
        let name = format!("{subscribers} subscribers at depth {depth}");
        eprintln!("measuring {name}");
        let mut samples = vec![Vec::new(); servers.len()];
        for _ in 0..options.shape.rounds * turns {
            for (server, samples) in servers.iter().zip(&mut samples) {
                let cpu =
                    Subscribers::connect(server, subscribers)?.publish(server, depth, batches);
                samples.push(cpu.with_context(|| format!("{name} of {}", server.name))?);
            }
        }
        let medians: Vec<f64> = samples.into_iter().map(median).collect();
        let mut row = vec![subscribers.to_string(), depth.to_string()];
        row.extend(medians.iter().map(|cpu| format!("{cpu:.2}")));
        if let [ours, valkey, ..] = medians[..] {
            let target = TARGETS[usize::from(depth > 1)];
            missed.extend((ours / valkey > target).then_some(name));
            row.extend([format!("{:.2}", ours / valkey), format!("{target:.2}")]);
        }
        rows.push(row);
    }
    report::table(&rows);
    report::check_targets(options, &missed)
}

/// Connections that have subscribed to [`CHANNEL`].
struct Subscribers {
    epoll: OwnedFd,
    streams: Vec<TcpStream>,
}

impl Subscribers {
    fn connect(server: &Server, count: usize) -> Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut streams = Vec::with_capacity(count);
        for index in 0..count {
            let mut stream = connect(server.port)?;
            stream.write_all(&request(&["SUBSCRIBE", CHANNEL]))?;
            let mut reply = vec![0; "*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n".len()];
            stream.read_exact(&mut reply)?;
            ensure!(reply.ends_with(b":1\r\n"), "{}", reply.escape_ascii());
            stream.set_nonblocking(true)?;
            let data = epoll::EventData::new_u64(index as u64);
            epoll::add(&epoll, &stream, data, epoll::EventFlags::IN)?;
            streams.push(stream);
        }
        Ok(Self { epoll, streams })
    }

    /// The server's CPU time for a message, in microseconds.
    fn publish(mut self, server: &Server, depth: usize, batches: usize) -> Result<f64> {
        let (mut publisher, text) = (connect(server.port)?, "x".repeat(SIZE));
        let batch = request(&["PUBLISH", CHANNEL, &text]).repeat(depth);
        let delivered = self.streams.len() * depth * request(&["message", CHANNEL, &text]).len();
        let expected = format!(":{}\r\n", self.streams.len()).repeat(depth);
        let (mut replies, mut buffer) = (vec![0; expected.len()], vec![0; 256 << 10]);
        let mut send = |_| {
            publisher.write_all(&batch)?;
            publisher.read_exact(&mut replies)?;
            ensure!(replies == expected.as_bytes(), "{}", replies.escape_ascii());
            self.drain(delivered, &mut buffer)
        };
        // The first batches only warm up the caches.
        (0..batches / 10).try_for_each(&mut send)?;
        let before = cpu::used_by(server.pid())?;
        (0..batches).try_for_each(send)?;
        let used = cpu::used_by(server.pid())?.saturating_sub(before);
        Ok(used.as_secs_f64() * 1e6 / (batches * depth) as f64)
    }

    /// Reads `left` bytes of messages.
    fn drain(&mut self, mut left: usize, buffer: &mut [u8]) -> Result<()> {
        let mut events = Vec::with_capacity(1024);
        while left > 0 {
            wait(&self.epoll, &mut events)?;
            for event in events.drain(..) {
                let stream = &mut self.streams[event.data.u64() as usize];
                let count = transferred(stream.read(buffer))?.unwrap_or(0);
                left = left.checked_sub(count).context("received more bytes than expected")?;
            }
        }
        Ok(())
    }
}
