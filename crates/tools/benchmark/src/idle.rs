//! `-I`: opens idle connections.

use super::error::Error;
use super::options::{Options, Style};
use super::reply::{self, Reply, next};
use super::targets::register;
use client::Stream;
use mio::{Events, Interest, Poll};
use std::io::{self, Read, Write};

/// Opens them and waits until one of them fails.
pub(crate) fn run(options: &Options) -> Result<(), Error> {
    let count = options.load.clients;
    println!("Creating {count} idle connections and waiting forever (Ctrl+C when done)");
    let mut poll = Poll::new()?;
    let mut sockets = Vec::new();
    for index in 0..count {
        let connection = options.target.connector.open(options.target.endpoint.clone())?;
        sockets.push(register(connection, &poll, index, Interest::READABLE)?);
    }
    if matches!(options.style, Style::Full | Style::Quiet) {
        print!("clients: {count}\r");
        // An output error does not affect the connections.
        let _ = io::stdout().flush();
    }
    let mut events = Events::with_capacity(1024);
    loop {
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            result => result?,
        }
        events.iter().try_for_each(|event| listen(&mut sockets[event.token().0]))?;
    }
}

/// Reads from an idle connection. Any data is the server's reason for closing it.
fn listen(socket: &mut Stream) -> Result<(), Error> {
    let mut buffer = [0; 4096];
    loop {
        match socket.read(&mut buffer) {
            Ok(0) => return Err(Error::Closed),
            Ok(n) => {
                if let Some((Reply::Error, length)) = next(&buffer[..n])? {
                    return Err(Error::Reply(reply::error(&buffer[..length])));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}
