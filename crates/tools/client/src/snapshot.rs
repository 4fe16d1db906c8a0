//! Fetches an RDB snapshot with SYNC or PSYNC, as a replica does.

use std::io::{self, Read, Write};

/// How the end of a snapshot is indicated.
pub enum Size {
    /// Its length in bytes.
    Known(u64),
    /// A diskless transfer, which ends with this EOF marker.
    Marked(Vec<u8>),
}

/// Maximum length of a line before the snapshot.
const LONGEST_LINE: usize = 1024;

/// Asks for a snapshot, and waits until it begins.
pub fn request(server: &mut (impl Read + Write)) -> io::Result<Size> {
    announce_version(server)?;
    server.write_all(b"SYNC\r\n")?;
    size(server)
}

/// Requests a snapshot with PSYNC, and returns its replication ID and offset. [`size`] follows.
pub fn request_with_offset(server: &mut (impl Read + Write)) -> io::Result<(String, u64)> {
    announce_version(server)?;
    server.write_all(b"PSYNC ? -1\r\n")?;
    let text = line(server)?;
    let fields = text.strip_prefix("+FULLRESYNC ").and_then(|rest| rest.split_once(' '));
    let start = fields.and_then(|(id, offset)| Some((id.into(), offset.parse().ok()?)));
    start.ok_or_else(|| invalid_data(&text))
}

/// Lets Valkey send its newest RDB format. Redis replies with an error, which does not matter.
fn announce_version(server: &mut (impl Read + Write)) -> io::Result<()> {
    server.write_all(format!("REPLCONF version {}\r\n", wire::VALKEY_VERSION).as_bytes())?;
    line(server).map(drop)
}

/// Reads a line of the handshake.
pub fn line(server: &mut impl Read) -> io::Result<String> {
    let mut line = Vec::new();
    // The server sends bare newlines as keepalives while it creates the snapshot.
    while line.is_empty() {
        let mut byte = [0];
        while server.read_exact(&mut byte).map(|()| byte[0] != b'\n')? {
            line.push(byte[0]);
            if line.len() > LONGEST_LINE {
                return Err(invalid_data("no snapshot, but a long line"));
            }
        }
        line = line.trim_ascii().to_vec();
    }
    Ok(String::from_utf8_lossy(&line).into_owned())
}

/// Waits until the snapshot begins.
pub fn size(server: &mut impl Read) -> io::Result<Size> {
    let text = line(server)?;
    let size = text.strip_prefix('$').ok_or_else(|| invalid_data(&text))?;
    match size.strip_prefix("EOF:") {
        Some(mark) => Ok(Size::Marked(mark.as_bytes().to_vec())),
        None => size.parse().map(Size::Known).map_err(|_| invalid_data(&text)),
    }
}

fn invalid_data(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.to_string())
}

/// Copies the snapshot to `out` and returns its length.
pub fn receive(server: &mut impl Read, size: &Size, out: &mut impl Write) -> io::Result<u64> {
    let size = match size {
        Size::Known(size) => *size,
        Size::Marked(mark) => return receive_marked(server, mark, out),
    };
    let copied = io::copy(&mut server.take(size), out)?;
    if copied < size { Err(invalid_data("the snapshot ended early")) } else { Ok(copied) }
}

fn receive_marked(server: &mut impl Read, mark: &[u8], out: &mut impl Write) -> io::Result<u64> {
    let (mut kept, mut written) = (Vec::new(), 0);
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let n = server.read(&mut buffer)?;
        if n == 0 {
            return Err(invalid_data("the snapshot ended early"));
        }
        kept.extend_from_slice(&buffer[..n]);
        // Nothing follows the mark before the replica has acknowledged the snapshot.
        let ended = kept.ends_with(mark);
        let keep = if ended { mark.len() } else { mark.len().min(kept.len()) };
        let whole = kept.len() - keep;
        out.write_all(&kept[..whole])?;
        written += whole as u64;
        if ended {
            return Ok(written);
        }
        kept.drain(..whole);
    }
}
