//! `cargo systest durability/slow-backup`: a client asks for a snapshot and stops reading, like a
//! backup whose storage stalls. The server has queued the whole snapshot by then, and must deliver
//! it unless `repl-timeout` passes.

use super::{Options, connect};
use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::thread;
use std::time::Duration;
use testkit::Server;

/// Longer than the default `repl-timeout`, and than the limit for a closing connection.
const STALL: Duration = Duration::from_secs(75);
/// More than the kernel buffers, and less than the server queues at once.
const VALUE_SIZE: usize = 6_000_000;
/// The length of the mark that precedes and follows a diskless snapshot.
const MARK_SIZE: usize = 40;

pub(crate) fn run(_: &Options) -> Result<()> {
    let server = Server::with(&["--rdbcompression", "no", "--repl-diskless-sync-delay", "0"]);
    server.connect()?.query("CONFIG SET repl-timeout 120")?;
    server.connect()?.query(&format!("SETRANGE big {} x", VALUE_SIZE - 1))?;
    let mut reader = connect(server.port)?;
    // SYNC is refused while a reply is pending.
    reader.write_all(b"REPLCONF capa eof rdb-only 1\r\n")?;
    reader.read_exact(&mut [0; b"+OK\r\n".len()])?;
    reader.write_all(b"SYNC\r\n")?;
    thread::sleep(STALL);

    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes)?;
    let prefix = b"$EOF:";
    let start = bytes.windows(prefix.len()).position(|window| window == prefix);
    let mark = &bytes[start.context("no snapshot arrived")? + prefix.len()..][..MARK_SIZE];
    let size = bytes.len();
    ensure!(size > VALUE_SIZE && bytes.ends_with(mark), "the snapshot ended after {size} bytes");
    Ok(())
}
