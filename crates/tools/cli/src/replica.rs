//! Acts as a replica: `--replica` prints the replication stream and `--rdb` saves the snapshot.

use super::atomic_file::AtomicFile;
use super::print::{Format, Style};
use super::screen::Screen;
use super::session::{Session, lost};
use client::snapshot::{self, Size};
use client::{Connection, reason};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;
use wire::value::Value;

const ACK_INTERVAL: Duration = Duration::from_millis(250);

/// Prints the replication stream until the server closes it or the user interrupts.
pub(super) fn print_stream(session: &mut Session, at_prompt: bool) -> io::Result<()> {
    if at_prompt {
        println!("Entering replica output mode...  (press Ctrl-C to quit)");
    } else {
        replconf(session, b"capa", b"eof")?;
        // Without its keys the snapshot is short. Older servers have no such option.
        replconf(session, b"rdb-filter-only", b"")?;
    }
    let connection = session.connection()?;
    let size = snapshot::request(connection)?;
    match &size {
        Size::Known(size) => {
            warn!("SYNC with master, discarding {size} bytes of bulk transfer...");
        }
        Size::Marked(_) => {
            warn!("SYNC with master, discarding bytes of bulk transfer until EOF marker...");
        }
    }
    let length = snapshot::receive(connection, &size, &mut io::sink())?;
    match size {
        Size::Known(_) => warn!("SYNC done. Logging commands from master."),
        Size::Marked(_) => {
            warn!("SYNC done after {length} bytes. Logging commands from master.");
            start_stream(connection)?;
        }
    }
    let format = Format::new(Style::Csv);
    let mut out = Screen::new(None);
    loop {
        let value = session.connection()?.receive_any()?;
        format.reply(&value, &mut out)?;
        out.flush()?;
    }
}

/// Acknowledges a diskless snapshot until the replication stream starts. Redis ignores an ACK that
/// arrives before it has noticed the end of the transfer.
fn start_stream(connection: &mut Connection) -> io::Result<()> {
    connection.set_timeout(ACK_INTERVAL)?;
    loop {
        connection.send(&[b"REPLCONF", b"ACK", b"0"])?;
        match connection.peek_long_string() {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
            result => return result.and_then(|_| connection.clear_timeout()),
        }
    }
}

/// Sends a REPLCONF option. Returns whether the server accepted it.
fn replconf(session: &mut Session, name: &[u8], value: &[u8]) -> io::Result<bool> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    warn!("sending REPLCONF {} {}", text(name), text(value));
    match session.call(&[b"REPLCONF", name, value])? {
        Value::Error(error) => {
            warn!("REPLCONF {} error: {}", text(name), text(&error));
            Ok(false)
        }
        _ => Ok(true),
    }
}

/// Fetches a snapshot into a file, or to standard output if that is `-`. `functions`: only the
/// function libraries.
pub(super) fn download_rdb(
    session: &mut Session,
    path: &Path,
    functions: bool,
) -> Result<(), String> {
    replconf(session, b"capa", b"eof").map_err(lost)?;
    replconf(session, b"rdb-only", b"1").map_err(lost)?;
    if functions && !replconf(session, b"rdb-filter-only", b"functions").map_err(lost)? {
        return Err("Failed requesting functions only RDB from server, aborting".into());
    }
    let connection = session.connection().map_err(lost)?;
    let size = snapshot::request(connection)
        .map_err(|error| format!("SYNC with master failed: {}", reason(&error)))?;
    let name = path.display();
    let opening = |error| format!("Error opening '{name}': {}", reason(&error));
    match &size {
        Size::Known(size) => warn!("SYNC sent to master, writing {size} bytes to '{name}'"),
        Size::Marked(_) => warn!(
            "SYNC sent to master, writing bytes of bulk transfer until EOF marker to '{name}'"
        ),
    }
    let length = if path == Path::new("-") {
        let mut out = Screen::new(None);
        snapshot::receive(connection, &size, &mut out).map_err(lost)?
    } else {
        let mut atomic = AtomicFile::create(path).map_err(opening)?;
        let length = snapshot::receive(connection, &size, &mut atomic.file).map_err(lost)?;
        atomic.commit().map_err(|error| format!("Fail to fsync '{name}': {}", reason(&error)))?;
        length
    };
    match size {
        Size::Known(_) => warn!("Transfer finished with success."),
        Size::Marked(_) => warn!("Transfer finished with success after {length} bytes"),
    }
    Ok(())
}
