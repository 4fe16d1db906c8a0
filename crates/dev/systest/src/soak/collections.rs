//! Measures the effect of saving very large collections on clients that modify them.

use super::{LONGEST, Options, TIMEOUT, is_idle, longest, longest_pause, ours, poll};
use anyhow::{Result, bail};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::cores::on_server_core;
use testkit::with_load;

/// Process statistics are updated ten times a second.
const REPORTED: Duration = Duration::from_millis(250);
/// Connections that send at the same time.
const CONNECTIONS: usize = 16;
/// Members changed in a pipeline, each in the hash and in the sorted set.
const PIPELINE: usize = 16;

/// A hash and a sorted set of as many members as `--keys` says are changed at random, `--rate`
/// times a second, at rest and while a save runs, in each round.
pub(crate) fn run(options: &Options) -> Result<()> {
    let server = on_server_core(|| ours(options).start())?;
    let mut load = Load::new(server.port, options)?;
    load.fill()?;
    let mut asking = Connection::open(server.port)?;
    let rounds = || (0..options.rounds).map(|_| round(&mut asking)).collect();
    let (changes, metrics): (_, Vec<_>) = with_load(|stop| load.change(stop), rounds)?;
    println!("{} members each, {changes:.0} changes a second,", options.keys);
    println!("longest event-loop iteration in microseconds (target: {LONGEST}):");
    println!("{:>10} {:>10} {:>10}", "at rest", "saving", "seconds");
    for Round { at_rest, saving, took } in &metrics {
        println!("{at_rest:>10} {saving:>10} {:>10.1}", took.as_secs_f64());
    }
    let pause = longest_pause(Duration::from_secs(5)).as_micros();
    println!("a loop that does nothing was interrupted for up to {pause} just after");
    if metrics.iter().map(|round| round.saving).min() > Some(LONGEST) {
        bail!("the longest event-loop iteration during a save exceeds the target in every round");
    }
    Ok(())
}

struct Round {
    at_rest: u64,
    saving: u64,
    took: Duration,
}

fn round(asking: &mut Connection) -> Result<Round> {
    thread::sleep(REPORTED);
    asking.query("CONFIG RESETSTAT")?;
    thread::sleep(Duration::from_secs(3));
    let at_rest = longest(asking)?;
    asking.query("CONFIG RESETSTAT")?;
    let began = Instant::now();
    asking.query("BGSAVE")?;
    poll("the save does not end", || is_idle(asking, "rdb_bgsave_in_progress"))?;
    let took = began.elapsed();
    thread::sleep(REPORTED);
    Ok(Round { at_rest, saving: longest(asking)?, took })
}

/// Changes members of both collections, over all connections at once.
struct Load {
    streams: Vec<TcpStream>,
    members: u64,
    rate: u64,
    rng: u64,
}

impl Load {
    fn new(port: u16, options: &Options) -> Result<Self> {
        let mut streams = Vec::new();
        for _ in 0..CONNECTIONS {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            streams.push(stream);
        }
        Ok(Load { streams, members: options.keys, rate: options.rate, rng: 1 })
    }

    /// Every member once.
    fn fill(&mut self) -> Result<()> {
        let step = CONNECTIONS * PIPELINE;
        for from in (0..self.members).step_by(step) {
            let members: Vec<u64> = (from..self.members.min(from + step as u64)).collect();
            self.write(&members, b'1')?;
        }
        Ok(())
    }

    /// Changes members at the rate asked for; how many changes a second there were.
    fn change(&mut self, stop: &AtomicBool) -> Result<f64> {
        let (began, mut changes) = (Instant::now(), 0);
        while !stop.load(Relaxed) {
            let members = CONNECTIONS * PIPELINE;
            let members: Vec<u64> = (0..members).map(|_| self.random()).collect();
            self.write(&members, b'0')?;
            changes += 2 * members.len() as u64;
            let due = began + Duration::from_nanos(changes * 1_000_000_000 / self.rate);
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        Ok(changes as f64 / began.elapsed().as_secs_f64())
    }

    /// Sets these members in both collections; each reply is an integer of one digit, `added`.
    fn write(&mut self, members: &[u64], added: u8) -> Result<()> {
        for (at, members) in members.chunks(PIPELINE).enumerate() {
            let mut bytes = Vec::new();
            for member in members {
                let value = self.random() % 100_000_000;
                write!(bytes, "*4\r\n$4\r\nHSET\r\n$1\r\nh\r\n$8\r\n{member:08}\r\n")?;
                write!(bytes, "$8\r\n{value:08}\r\n")?;
                write!(bytes, "*4\r\n$4\r\nZADD\r\n$1\r\nz\r\n$8\r\n{value:08}\r\n")?;
                write!(bytes, "$8\r\n{member:08}\r\n")?;
            }
            self.streams[at].write_all(&bytes)?;
        }
        for (at, members) in members.chunks(PIPELINE).enumerate() {
            let mut replies = vec![0; members.len() * 2 * 4];
            self.streams[at].read_exact(&mut replies)?;
            let good = [b':', added, b'\r', b'\n'];
            if let Some(reply) = replies.chunks(4).find(|reply| **reply != good) {
                bail!("an unexpected reply: {}", reply.escape_ascii());
            }
        }
        Ok(())
    }

    /// A member; the order need not be secret.
    fn random(&mut self) -> u64 {
        self.rng ^= self.rng << 13;
        self.rng ^= self.rng >> 7;
        self.rng ^= self.rng << 17;
        self.rng % self.members
    }
}
