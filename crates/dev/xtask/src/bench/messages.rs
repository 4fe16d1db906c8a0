//! `--messages`: the CPU time of PUBLISH, by number of subscribers.
//!
//! One connection publishes. It sends the next batch once every subscriber has received the last.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use rustix::fd::OwnedFd;

use super::cpu;
use super::options::Options;
use super::report;
use testkit::measured::CommandLine;
use testkit::{Server, measured};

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
const PATIENCE: Duration = Duration::from_secs(30);

/// Measures all programs, prints a line per case, and with `--gate` fails when a target is missed.
pub(crate) fn run(options: &Options, programs: &[CommandLine]) -> Result<()> {
    let programs: Vec<_> = programs.iter().map(|it| it.with("--maxclients 11000")).collect();
    let servers = measured::start_all(&programs)?;
    let mut samples = vec![vec![Vec::new(); servers.len()]; CASES.len()];
    for round in 0..options.shape.rounds {
        eprintln!("round {} of {}", round + 1, options.shape.rounds);
        for (samples, (listeners, depth, times, turns)) in samples.iter_mut().zip(CASES) {
            for turn in 0..turns * servers.len() {
                let (samples, server) =
                    (&mut samples[turn % servers.len()], &servers[turn % servers.len()]);
                let spent = Audience::gather(server, listeners)?.hear(server, depth, times);
                samples.push(spent.with_context(|| format!("{listeners} of {}", server.name))?);
            }
        }
    }
    let missed = print(&servers, &mut samples);
    if options.gate && missed > 0 {
        bail!("{missed} of {} targets missed", CASES.len());
    }
    Ok(())
}

/// Prints the medians, and returns the number of missed targets.
fn print(servers: &[Server], samples: &mut [Vec<Vec<f64>>]) -> usize {
    let mut head = vec![String::from("subscribers"), String::from("depth")];
    head.extend(servers.iter().map(|server| format!("{} µs", server.name)));
    head.extend([String::from("ratio"), String::from("target")]);
    let (mut rows, mut missed) = (vec![head], 0);
    for (samples, (listeners, depth, ..)) in samples.iter_mut().zip(CASES) {
        let medians: Vec<f64> = samples
            .iter_mut()
            .map(|samples| {
                samples.sort_by(f64::total_cmp);
                samples[samples.len() / 2]
            })
            .collect();
        let mut row = vec![listeners.to_string(), depth.to_string()];
        row.extend(medians.iter().map(|cpu| format!("{cpu:.2}")));
        if let [ours, valkey, ..] = medians[..] {
            let target = TARGETS[usize::from(depth > 1)];
            missed += usize::from(ours / valkey > target);
            row.extend([format!("{:.2}", ours / valkey), format!("{target:.2}")]);
        }
        rows.push(row);
    }
    report::table(&rows);
    missed
}

/// The subscribers and the publisher.
struct Audience {
    epoll: OwnedFd,
    listeners: Vec<TcpStream>,
    speaker: TcpStream,
}

impl Audience {
    fn gather(server: &Server, count: usize) -> Result<Self> {
        let connect = || -> Result<TcpStream> {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, server.port))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(PATIENCE))?;
            Ok(stream)
        };
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut listeners = Vec::with_capacity(count);
        for index in 0..count {
            let mut stream = connect()?;
            stream.write_all(format!("SUBSCRIBE {CHANNEL}\r\n").as_bytes())?;
            let mut answer = vec![0; "*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n".len()];
            stream.read_exact(&mut answer)?;
            ensure!(answer.ends_with(b":1\r\n"), "{}", answer.escape_ascii());
            stream.set_nonblocking(true)?;
            let data = epoll::EventData::new_u64(index as u64);
            epoll::add(&epoll, &stream, data, epoll::EventFlags::IN)?;
            listeners.push(stream);
        }
        Ok(Self { epoll, listeners, speaker: connect()? })
    }

    /// The server's CPU time for a message, in microseconds.
    fn hear(mut self, server: &Server, depth: usize, times: usize) -> Result<f64> {
        let text = "x".repeat(SIZE);
        let (name, bytes) = (CHANNEL.len(), text.len());
        let request =
            format!("*3\r\n$7\r\nPUBLISH\r\n${name}\r\n{CHANNEL}\r\n${bytes}\r\n{text}\r\n");
        let batch = request.repeat(depth);
        let message = format!("*3\r\n$7\r\nmessage\r\n$4\r\n{CHANNEL}\r\n${SIZE}\r\n{text}\r\n");
        let (mut answers, mut buffer) = (Vec::new(), vec![0; 256 << 10]);
        let expected = format!(":{}\r\n", self.listeners.len()).repeat(depth);
        let mut before = cpu::used_by(server.pid())?;
        let warm = times / 10;
        for time in 0..times + warm {
            if time == warm {
                before = cpu::used_by(server.pid())?;
            }
            self.speaker.write_all(batch.as_bytes())?;
            answers.resize(expected.len(), 0);
            self.speaker.read_exact(&mut answers)?;
            ensure!(answers == expected.as_bytes(), "{}", answers.escape_ascii());
            self.drain(self.listeners.len() * depth * message.len(), &mut buffer)?;
        }
        let used = cpu::used_by(server.pid())?.saturating_sub(before);
        Ok(used.as_secs_f64() * 1e6 / (times * depth) as f64)
    }

    /// Reads `left` bytes of messages.
    fn drain(&mut self, mut left: usize, buffer: &mut [u8]) -> Result<()> {
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        let (began, mut events) = (Instant::now(), Vec::with_capacity(1024));
        while left > 0 {
            ensure!(began.elapsed() < PATIENCE, "{left} bytes of messages did not arrive");
            events.clear();
            epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&at_once))?;
            for event in &events {
                match self.listeners[event.data.u64() as usize].read(buffer) {
                    Ok(0) => bail!("the server disconnected a subscriber"),
                    Ok(read) => {
                        left =
                            left.checked_sub(read).context("received more bytes than expected")?;
                    }
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }
}
