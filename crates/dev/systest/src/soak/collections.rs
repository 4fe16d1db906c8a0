//! Measures the effect of saving very large collections on clients that modify them.

use super::rng::Rng;
use super::{LONGEST, Options, connect, is_idle, longest_during, ours, pace, poll};
use anyhow::{Result, bail, ensure};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::cores::on_server_core;
use testkit::with_load;

/// Connections that send at the same time.
const CONNECTIONS: usize = 16;
/// Members changed in a pipeline, each in the hash and in the sorted set.
const PIPELINE: usize = 16;

/// A hash and a sorted set of as many members as `--keys` says are changed at random, `--rate`
/// times a second, at rest and while a save runs, in each round.
pub(crate) fn run(options: &Options) -> Result<()> {
    let server = on_server_core(|| ours(options).start())?;
    let streams = (0..CONNECTIONS).map(|_| connect(server.port)).collect::<Result<_>>()?;
    let mut load = Load { streams, rng: Rng::new(options.seed) };
    let (members, batch) = (options.keys as usize, CONNECTIONS * PIPELINE);
    for first in (0..members).step_by(batch) {
        load.write(&Vec::from_iter(first..members.min(first + batch)), b'1')?;
    }
    let change = |_| {
        let members: Vec<usize> = (0..batch).map(|_| load.rng.below(members)).collect();
        load.write(&members, b'0')
    };
    println!("{members} members each, longest iteration in microseconds (target: {LONGEST}):");
    println!("{:>10} {:>10} {:>10}", "at rest", "saving", "seconds");
    let (mut client, began) = (server.connect()?, Instant::now());
    let rounds = || (0..options.rounds).map(|_| round(&mut client)).collect();
    let (paced, saving): (_, Vec<u64>) =
        with_load(|stop| pace(options.rate, 2 * batch as u64, stop, change), rounds)?;
    println!("{:.0} changes a second", paced.writes as f64 / began.elapsed().as_secs_f64());
    super::print_longest_pause(Duration::from_secs(5))?;
    ensure!(saving.iter().min() <= Some(&LONGEST), "every save exceeds the target");
    Ok(())
}

/// Prints a row, and returns the longest event-loop iteration during the save.
fn round(client: &mut Connection) -> Result<u64> {
    let at_rest = longest_during(client, |_| {
        thread::sleep(Duration::from_secs(3));
        Ok(())
    })?;
    let mut seconds = 0.0;
    let saving = longest_during(client, |client| {
        let began = Instant::now();
        client.query("BGSAVE")?;
        poll("the save does not end", || is_idle(client, "rdb_bgsave_in_progress"))?;
        seconds = began.elapsed().as_secs_f64();
        Ok(())
    })?;
    println!("{at_rest:>10} {saving:>10} {seconds:>10.1}");
    Ok(saving)
}

/// Changes members of both collections, over all connections at once.
struct Load {
    streams: Vec<TcpStream>,
    rng: Rng,
}

impl Load {
    /// Sets these members in both collections; each reply is an integer of one digit, `added`.
    fn write(&mut self, members: &[usize], added: u8) -> Result<()> {
        for (at, members) in members.chunks(PIPELINE).enumerate() {
            let mut bytes = Vec::new();
            for member in members {
                let value = self.rng.below(100_000_000);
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
}
