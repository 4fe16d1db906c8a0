//! The ways to configure a replica, and the replication fields of INFO.

use super::sandbox::{Sandbox, until};
use super::view::linked;
use anyhow::{Result, ensure};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The primary's port, and the first of its replicas'.
const PRIMARY: u16 = 6379;

pub(super) fn ways(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.serve(PRIMARY, &[])?;
    sandbox.query(PRIMARY, "set key one")?;
    sandbox.serve(6380, &[])?;
    let mut said = vec![sandbox.query(6380, "slaveof 127.0.0.1 6379")?];
    linked(sandbox, 6380)?;
    said.push(sandbox.query(6380, "get key")?);
    said.push(sandbox.query(6380, "slaveof 127.0.0.1 6379")?);
    sandbox.serve_replica(6381, PRIMARY, &[])?;
    std::fs::write(sandbox.path("slave.conf"), "slaveof 127.0.0.1 6379\n")?;
    let file = sandbox.path("slave.conf").display().to_string();
    sandbox.serve_with(sandbox.side, 6382, Some(&file), &[])?;
    linked(sandbox, 6382)?;
    for port in [6381, 6382] {
        said.push(sandbox.query(port, "get key")?);
    }
    said.push(sandbox.query(6380, "slaveof no one")?);
    said.push(sandbox.query(6380, "get key")?);
    said.push(sandbox.field(6380, "role")?);
    let wanted = [
        "OK",
        "one",
        "OK Already connected to specified master",
        "one",
        "one",
        "OK",
        "one",
        "master",
    ];
    ensure!(said == wanted, "{said:?}");
    sandbox.query(PRIMARY, "config set requirepass secret")?;
    sandbox.serve(6383, &["--slaveof", "127.0.0.1", "6379", "--masterauth", "wrong"])?;
    let refused = "Unable to AUTH to MASTER: -WRONGPASS";
    until("the log names the password", || Ok(sandbox.log(6383)?.contains(refused)))?;
    sandbox.query(6383, "config set masterauth secret")?;
    linked(sandbox, 6383)?;
    sandbox.serve(6384, &["--cluster-enabled", "yes"])?;
    let cluster = sandbox.query(6384, "slaveof 127.0.0.1 6379")?;
    ensure!(cluster == "ERR REPLICAOF not allowed in cluster mode.", "{cluster}");
    sandbox.fact("said", said.join(", "));
    Ok(())
}

pub(super) fn info(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.serve(PRIMARY, &[])?;
    sandbox.serve_replica(6380, PRIMARY, &[])?;
    until("it is online", || Ok(sandbox.field(PRIMARY, "slave0")?.contains("state=online")))?;
    let end = Instant::now() + Duration::from_secs(3);
    while Instant::now() < end {
        let line = sandbox.field(PRIMARY, "slave0")?;
        let at = "ip=127.0.0.1,port=6380,state=online,offset=";
        let lag = line.rsplit("lag=").next().unwrap_or_default();
        ensure!(line.starts_with(at) && ["0", "1"].contains(&lag), "{line}");
        std::thread::sleep(Duration::from_millis(200));
    }
    let names = |text: &str| -> String {
        let names: Vec<_> = text.lines().filter_map(|line| line.split(':').next()).collect();
        names.join(" ")
    };
    let primary = names(&sandbox.query(PRIMARY, "info replication")?);
    let replica = names(&sandbox.query(6380, "info replication")?);
    for name in ["connected_slaves", "slave0", "repl_backlog_active", "repl_backlog_histlen"] {
        ensure!(primary.contains(name), "{name}: {primary}");
    }
    for name in ["master_host", "master_port", "master_link_status"] {
        ensure!(replica.contains(name), "{name}: {replica}");
    }
    ensure!(!replica.contains("master_link_down_since_seconds"), "{replica}");
    sandbox.fact("primary", primary);
    sandbox.fact("replica", replica);
    sandbox.query(PRIMARY, "config set min-slaves-to-write 1")?;
    sandbox.fact("good", sandbox.field(PRIMARY, "min_slaves_good_slaves")?);
    let beats = heartbeats()?;
    ensure!((9.0..=11.5).contains(&beats), "PINGs are {beats:.1} s apart");
    sandbox.kill(PRIMARY);
    until("the link is down", || Ok(sandbox.field(6380, "master_link_status")? == "down"))?;
    let since = sandbox.field(6380, "master_link_down_since_seconds")?;
    ensure!(since.parse::<u64>().is_ok(), "{since}");
    Ok(())
}

/// Connects as a replica, and returns the seconds between two PINGs of the replication stream.
fn heartbeats() -> Result<f64> {
    let mut stream = TcpStream::connect(("127.0.0.1", PRIMARY))?;
    stream.set_read_timeout(Some(Duration::from_secs(25)))?;
    let (mut seen, mut bytes, mut first) = (Vec::new(), [0; 4096], None);
    stream.write_all(b"REPLCONF listening-port 1\r\n")?;
    ensure!(
        testkit::retry_interrupted(|| stream.read(&mut bytes))? == b"+OK\r\n".len(),
        "REPLCONF is refused"
    );
    stream.write_all(b"PSYNC ? -1\r\n")?;
    let end = Instant::now() + Duration::from_secs(60);
    loop {
        ensure!(Instant::now() < end, "no two PINGs within a minute");
        let n = testkit::retry_interrupted(|| stream.read(&mut bytes))?;
        ensure!(n > 0, "the primary ended the link");
        seen.extend_from_slice(&bytes[..n]);
        let ping = b"*1\r\n$4\r\nping\r\n";
        if seen.windows(ping.len()).any(|window| window.eq_ignore_ascii_case(ping)) {
            seen.clear();
            match first {
                None => first = Some(Instant::now()),
                Some(first) => return Ok(first.elapsed().as_secs_f64()),
            }
        }
        // The primary disconnects a replica that sends no ACKs.
        stream.write_all(b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$1\r\n0\r\n")?;
    }
}

/// Waits until all servers have the same replication offset.
pub(super) fn level(sandbox: &Sandbox, ports: &[u16]) -> Result<()> {
    until("all are level", || {
        let offset = |port: &u16| sandbox.field(*port, "master_repl_offset");
        let offsets: Vec<String> = ports.iter().map(offset).collect::<Result<_>>()?;
        Ok(offsets.iter().all(|offset| *offset == offsets[0]))
    })
}
