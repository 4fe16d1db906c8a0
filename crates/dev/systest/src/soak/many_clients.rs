//! Measures the longest event-loop iteration while many clients connect, are listed and disconnect.

use super::{Options, TIMEOUT, longest, longest_pause, ours, poll};
use anyhow::{Result, bail, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::Duration;
use testkit::connection::Connection;
use testkit::cores::on_server_core;

/// The maximum duration of an event-loop iteration, in microseconds.
const LONGEST: u64 = 5000;
/// Process statistics are updated ten times a second.
const REPORTED: Duration = Duration::from_millis(250);

/// Measures each operation on a new server in each round. The minimum counts, since delays caused
/// by the server recur in every round and host noise does not.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut least: Vec<(&str, u64)> = Vec::new();
    for _ in 0..options.rounds {
        let metrics = round(options)?;
        if least.is_empty() {
            least = metrics;
        } else {
            least.iter_mut().zip(metrics).for_each(|(least, (_, new))| least.1 = least.1.min(new));
        }
    }
    println!("{} clients, longest iteration in microseconds (target: {LONGEST}):", options.clients);
    least.iter().for_each(|(what, longest)| println!("{what:<20} {longest:>6}"));
    let pause = longest_pause(Duration::from_secs(5)).as_micros();
    println!("a loop that does nothing was interrupted for up to {pause} just after");
    if let Some((what, _)) = least.iter().find(|(_, longest)| *longest > LONGEST) {
        bail!("the longest event-loop iteration of '{what}' exceeds the target");
    }
    Ok(())
}

fn round(options: &Options) -> Result<Vec<(&'static str, u64)>> {
    let most = options.clients + 100;
    raise_open_files(most as u64 + 100)?;
    let program = ours(options).with(&format!("--maxclients {most} --tcp-backlog 4096"));
    let server = on_server_core(|| program.start())?;
    let mut asking = Connection::open(server.port)?;
    let mut metrics = Vec::new();

    begin(&mut asking)?;
    let mut crowd: Vec<TcpStream> = Vec::with_capacity(options.clients);
    for _ in 0..options.clients {
        crowd.push(TcpStream::connect((Ipv4Addr::LOCALHOST, server.port))?);
    }
    wait_for(&mut asking, options.clients + 1)?;
    metrics.push(("connecting", end(&mut asking)?));
    for what in ["CONFIG GET *", "INFO everything", "CLIENT LIST"] {
        begin(&mut asking)?;
        answered(&mut crowd[0], what)?;
        metrics.push((what, end(&mut asking)?));
    }
    begin(&mut asking)?;
    drop(crowd);
    wait_for(&mut asking, 1)?;
    metrics.push(("closing", end(&mut asking)?));
    Ok(metrics)
}

fn begin(asking: &mut Connection) -> Result<()> {
    thread::sleep(REPORTED);
    asking.query("CONFIG RESETSTAT")?;
    Ok(())
}

fn end(asking: &mut Connection) -> Result<u64> {
    thread::sleep(REPORTED);
    longest(asking)
}

/// Waits until there are so many clients.
fn wait_for(asking: &mut Connection, count: usize) -> Result<()> {
    poll(&format!("there are not {count} clients"), || {
        Ok(asking.info_in("clients", "connected_clients")? == Some(count.to_string()))
    })
}

/// Sends a command and waits until it is answered, whatever it is answered.
fn answered(stream: &mut TcpStream, command: &str) -> Result<()> {
    const END: &[u8] = b"+PONG\r\n";
    stream.set_read_timeout(Some(TIMEOUT))?;
    write!(stream, "{command}\r\nPING\r\n")?;
    let (mut tail, mut bytes) = (Vec::new(), vec![0; 1 << 20]);
    while !tail.ends_with(END) {
        let got = testkit::retry_interrupted(|| stream.read(&mut bytes))?;
        ensure!(got != 0, "'{command}' was not answered");
        tail.extend_from_slice(&bytes[..got]);
        tail.drain(..tail.len().saturating_sub(END.len()));
    }
    Ok(())
}

/// Lets this process have so many files.
pub(super) fn raise_open_files(wanted: u64) -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < wanted) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum: limit.maximum })?;
    }
    Ok(())
}
