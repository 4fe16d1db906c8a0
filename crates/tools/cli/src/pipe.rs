//! `--pipe`: sends raw protocol from standard input and counts the replies.

use super::session::{Session, lost};
use client::{Stream, reason};
use std::io::{self, Read, Write};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};
use wire::value::Value;

/// How often the reader checks its timeout.
const TICK: Duration = Duration::from_secs(1);

/// Sends all input. Returns whether no reply was an error. `timeout` is the reply timeout after
/// the end of the input; 0 disables it.
pub(super) fn run(session: &mut Session, timeout: Duration) -> Result<bool, String> {
    let mut mark = [0; 20];
    getrandom::fill(&mut mark).map_err(|error| error.to_string())?;
    let connection = session.connection().map_err(|error| reason(&error))?;
    let socket = connection.writer().map_err(|error| reason(&error))?;
    connection.set_timeout(TICK).map_err(|error| reason(&error))?;
    let ended = Arc::new(OnceLock::new());
    let sender = {
        let ended = Arc::clone(&ended);
        move || {
            // The reader detects a lost connection; an input error exits here.
            if let Err(error) = send(socket, mark, &ended) {
                warn!("{error}");
                std::process::exit(1);
            }
        }
    };
    let named = thread::Builder::new().name(String::from("sender"));
    named.spawn(sender).map_err(|error| reason(&error))?;
    let (mut errors, mut replies) = (0u64, 0u64);
    let mut last_received = Instant::now();
    loop {
        match connection.receive() {
            Ok(Value::Error(text)) => {
                warn!("{}", String::from_utf8_lossy(&text));
                errors += 1;
            }
            Ok(Value::Bulk(text)) if text == mark => {
                println!("Last reply received from server.");
                break;
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                let late = |since: &Instant| last_received.max(*since).elapsed() > timeout;
                if !timeout.is_zero() && ended.get().is_some_and(late) {
                    warn!("No replies for {} seconds: exiting.", timeout.as_secs());
                    errors += 1;
                    break;
                }
                continue;
            }
            Err(error) => return Err(lost(error)),
        }
        replies += 1;
        last_received = Instant::now();
    }
    println!("errors: {errors}, replies: {replies}");
    Ok(errors == 0)
}

/// Copies standard input to the server, followed by an ECHO of `mark`, whose reply is the last.
fn send(mut socket: Stream, mark: [u8; 20], ended: &OnceLock<Instant>) -> Result<(), String> {
    let mut input = io::stdin().lock();
    let mut buffer = vec![0; 128 * 1024];
    loop {
        let n = match input.read(&mut buffer) {
            Ok(0) => break,
            Ok(n) => n,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(format!("Error reading from stdin: {}", reason(&error))),
        };
        if socket.write_all(&buffer[..n]).is_err() {
            return Ok(());
        }
    }
    println!("All data transferred. Waiting for the last reply...");
    ended.get_or_init(Instant::now);
    // An empty line first: what came before it may have ended in the middle of one.
    let question = [b"\r\n*2\r\n$4\r\nECHO\r\n$20\r\n", &mark[..], b"\r\n"].concat();
    // The reader detects a failure.
    let _ = socket.write_all(&question);
    Ok(())
}
