//! Mock servers, and the parts of the replication protocol that a mock primary needs.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

/// The replication ID of a mock primary.
pub(crate) const ID: &str = "0123456789abcdef0123456789abcdef01234567";

/// Serves the connections to a new port one at a time, and returns the port.
pub(crate) fn serve(mut handle: impl FnMut(TcpStream) -> io::Result<()> + Send + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("its address").port();
    // The peer may disconnect at any time.
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(handle(stream))));
    port
}

/// Starts a primary that sends a snapshot and then `commands`, and returns its port.
pub(crate) fn primary(snapshot: &[u8], commands: &[u8]) -> u16 {
    let answer = [&full_resync(snapshot), commands].concat();
    serve(move |mut stream| {
        handshake(&stream, &answer)?;
        // The replica sends its offset, which gets no reply.
        io::copy(&mut stream, &mut io::sink()).map(drop)
    })
}

/// Replies to a replica's handshake, and to its PSYNC with `answer`.
pub(crate) fn handshake(mut stream: &TcpStream, answer: &[u8]) -> io::Result<()> {
    for line in BufReader::new(stream).lines() {
        match line?.to_ascii_lowercase().as_str() {
            "ping" => stream.write_all(b"+PONG\r\n")?,
            "replconf" => stream.write_all(b"+OK\r\n")?,
            "psync" => return stream.write_all(answer),
            _ => {}
        }
    }
    Ok(())
}

/// The reply to PSYNC that carries this snapshot.
pub(crate) fn full_resync(snapshot: &[u8]) -> Vec<u8> {
    [format!("+FULLRESYNC {ID} 0\r\n${}\r\n", snapshot.len()).as_bytes(), snapshot].concat()
}
