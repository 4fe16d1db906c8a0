//! Fixtures for the tests in the modules named `full_sync`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

/// A connection that has sent SYNC, and the snapshot that it received.
pub(crate) fn sync(port: u16) -> (BufReader<TcpStream>, Vec<u8>) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    stream.set_read_timeout(Some(testkit::TIMEOUT)).expect("a timeout");
    stream.write_all(b"SYNC\r\n").expect("a request");
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    while line.trim().is_empty() {
        line.clear();
        reader.read_line(&mut line).expect("a line");
    }
    let len = line.trim().strip_prefix('$').and_then(|len| len.parse::<usize>().ok());
    let mut snapshot = vec![0; len.unwrap_or_else(|| panic!("no length: {line}"))];
    reader.read_exact(&mut snapshot).expect("a snapshot");
    (reader, snapshot)
}
