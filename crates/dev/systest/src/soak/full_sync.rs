//! A replica is attached to a million keys under paced writes. The longest event-loop iteration of
//! the measured end must stay under two milliseconds, and both must be equal in the end.

use super::{LONGEST, TIMEOUT, longest, longest_pause, ours, pace, poll, write};
use crate::options::{Measured, Options};
use anyhow::{Result, bail, ensure};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::cores::on_server_core;
use testkit::{Server, with_load};

pub(crate) fn run(options: &Options) -> Result<()> {
    (0..options.rounds).try_for_each(|_| full_sync(options))
}

fn full_sync(options: &Options) -> Result<()> {
    let program = ours(options);
    // Each end gets a core; the writer shares that of the end which is not being measured.
    let (primary, replica) = match options.measured {
        Measured::Primary => (on_server_core(|| program.start())?, program.start()?),
        Measured::Replica => {
            let replica = on_server_core(|| program.start())?;
            (program.start()?, replica)
        }
    };
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, primary.port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    for from in (0..options.keys).step_by(10_000) {
        write(&mut stream, from..options.keys.min(from + 10_000), options.keys)?;
    }
    let (writes, (took, of_primary, of_replica)) =
        with_load(|stop| pace(&mut stream, options, stop), || attach(&primary, &replica))?;
    compare(&primary, &replica, options.keys)?;
    let seconds = took.as_secs_f64();
    println!("synced in {seconds:.1} s under {writes} writes, longest iteration in microseconds:");
    println!("primary {of_primary}, replica {of_replica} (target: {LONGEST})");
    // Scheduling pauses of an idle loop are a lower bound for the measurement.
    let pause = longest_pause(Duration::from_secs(5)).as_micros();
    println!("a loop that does nothing was interrupted for up to {pause} just after");
    let longest = match options.measured {
        Measured::Primary => of_primary,
        Measured::Replica => of_replica,
    };
    if longest > LONGEST {
        bail!("the longest event-loop iteration of the measured server exceeds the target");
    }
    Ok(())
}

/// Attaches the replica, and returns the sync time and each server's longest event-loop iteration.
fn attach(primary: &Server, replica: &Server) -> Result<(Duration, u64, u64)> {
    let (mut a, mut b) = (Connection::open(primary.port)?, Connection::open(replica.port)?);
    // The writer has found its pace.
    thread::sleep(Duration::from_secs(1));
    a.query("CONFIG RESETSTAT")?;
    b.query("CONFIG RESETSTAT")?;
    let began = Instant::now();
    b.query(&format!("REPLICAOF 127.0.0.1 {}", primary.port))?;
    poll("the replica does not come up", || {
        Ok(b.info_in("replication", "master_link_status")?.as_deref() == Some("up"))
    })?;
    let took = began.elapsed();
    // Process statistics are updated ten times a second.
    thread::sleep(Duration::from_secs(1));
    Ok((took, longest(&mut a)?, longest(&mut b)?))
}

/// Waits until the replica is where the primary is, and compares all values.
fn compare(primary: &Server, replica: &Server, keys: u64) -> Result<()> {
    let (mut a, mut b) = (Connection::open(primary.port)?, Connection::open(replica.port)?);
    let offset = |server: &mut Connection| server.info_in("replication", "master_repl_offset");
    poll("the replica does not catch up", || Ok(offset(&mut a)? == offset(&mut b)?))?;
    ensure!(a.query("DBSIZE")? == b.query("DBSIZE")?, "the replica has another number of keys");
    let connect = |server: &Server| TcpStream::connect((Ipv4Addr::LOCALHOST, server.port));
    let (mut a, mut b) = (connect(primary)?, connect(replica)?);
    for from in (0..keys).step_by(10_000) {
        let range = from..keys.min(from + 10_000);
        if values(&mut a, range.clone())? != values(&mut b, range)? {
            bail!("the replica has another value after key {from}");
        }
    }
    Ok(())
}

/// The replies to GET of these keys; every value has 32 bytes.
fn values(stream: &mut TcpStream, keys: std::ops::Range<u64>) -> Result<Vec<u8>> {
    let mut replies = vec![0; (keys.end - keys.start) as usize * 39];
    let requests: String =
        keys.map(|n| format!("*2\r\n$3\r\nGET\r\n$11\r\nkey:{n:07}\r\n")).collect();
    stream.write_all(requests.as_bytes())?;
    stream.read_exact(&mut replies)?;
    Ok(replies)
}
