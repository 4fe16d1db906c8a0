//! Waiting for a condition, with a timeout.

use anyhow::{Context, Result, ensure};
use std::io;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

/// The general timeout. It only ends a test that hangs.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until `poll` returns a value. Panics after [`TIMEOUT`].
#[track_caller]
pub fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    or_panic(try_until(what, || Ok(poll())))
}

/// Like [`until`], but returns an error at the timeout, or as soon as `poll` does.
pub fn try_until<T>(what: &str, mut poll: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(result) = poll().with_context(|| what.to_string())? {
            return Ok(result);
        }
        ensure!(Instant::now() < deadline, "not within {TIMEOUT:?}: {what}");
        thread::park_timeout(Duration::from_millis(5));
    }
}

/// Polls until a condition holds. Panics after [`TIMEOUT`].
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, || holds().then_some(()));
}

/// Like [`wait_until`], but returns an error at the timeout, or as soon as `holds` does.
pub fn try_wait_until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    try_until(what, || Ok(holds()?.then_some(())))
}

/// Retries an expensive check until it succeeds. Panics with its last error after `timeout`.
#[track_caller]
pub fn retry<T>(what: &str, timeout: Duration, check: impl FnMut() -> Result<T>) -> T {
    or_panic(try_retry(what, timeout, check))
}

/// Like [`retry`] with [`TIMEOUT`], but returns the last error.
pub fn eventually<T>(what: &str, check: impl FnMut() -> Result<T>) -> Result<T> {
    try_retry(what, TIMEOUT, check)
}

fn try_retry<T>(what: &str, timeout: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        let result = check();
        if result.is_ok() || Instant::now() >= deadline {
            return result.with_context(|| format!("not within {timeout:?}: {what}"));
        }
        thread::park_timeout(Duration::from_millis(50));
    }
}

/// Waits until a loopback port accepts a connection, whichever process owns it.
#[track_caller]
pub fn wait_for_port(port: u16) {
    until(&format!("port {port} is open"), || TcpStream::connect(("127.0.0.1", port)).ok());
}

/// Retries after `EINTR`, which a read with a timeout returns when the machine was suspended.
pub fn retry_interrupted<T>(mut action: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match action() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

#[track_caller]
pub(crate) fn or_panic<T>(result: Result<T>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("{error:#}"),
    }
}
