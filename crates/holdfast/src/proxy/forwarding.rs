//! Runs the forwarder, which connects clients of a Sentinel's proxy ports to the primary. It has
//! its own thread and driver so that client traffic cannot delay monitoring.

use connector::DRAIN_TIME;
use driver::{Driver, Mailboxes, Options, SPARE_FILES};
use machine::{Address, Detail};
use proxy::{CLOSE_TIMEOUT, CloseClients, Forwarder, Setup};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// The Sentinel's address in the process.
pub(crate) const SENTINEL: Address = Address(0);
/// The forwarder's address in the process.
pub(crate) const FORWARDER: Address = Address(1);

/// Descriptors that are kept free for links to other servers and Sentinels.
const LINK_FILES: u64 = 96;

/// How many clients the Sentinel's port and the proxy ports may each have while both are in use.
/// A Sentinel client takes one descriptor and a proxied client two.
pub(crate) fn client_limit(maxclients: u32) -> Result<u32, std::io::Error> {
    Ok((available_files(3 * u64::from(maxclients))? / 3).max(1) as u32)
}

/// Raises the open-file limit and returns how many of the `wanted` descriptors clients can use.
pub(crate) fn available_files(wanted: u64) -> Result<u64, std::io::Error> {
    let limit = driver::raise_open_files(wanted + SPARE_FILES + LINK_FILES)?;
    let available = limit.saturating_sub(SPARE_FILES);
    Ok((available - LINK_FILES.min(available / 4)).min(wanted))
}

/// Starts the forwarder thread. If it stops, the process exits so that a supervisor notices.
pub(crate) fn start(setup: Setup, options: Options) -> std::io::Result<()> {
    let options = Options { address: FORWARDER, max_connections: 2 * setup.clients, ..options };
    let mut driver = Driver::new(Forwarder::new(setup), options)?;
    thread::Builder::new().name("forwarder".into()).spawn(move || {
        driver::allocator::counted(|| {
            let status = driver.run().unwrap_or_else(|error| {
                eprintln!("holdfast: the client forwarder failed: {error}");
                1
            });
            std::process::exit(status);
        });
    })?;
    Ok(())
}

/// Before an exit, waits until the clients of a proxy on another thread have their replies.
pub(crate) fn close_clients(proxy: Address, post: &Mailboxes) {
    post.send(proxy, proxy, Box::new(CloseClients));
    let began = Instant::now();
    while let Some(left) =
        Duration::from_nanos(DRAIN_TIME.0 + CLOSE_TIMEOUT.0).checked_sub(began.elapsed())
    {
        let (sender, has_clients) = mpsc::channel();
        post.request_status(proxy, Detail::Statistics, move |status, _| {
            // The receiver may have timed out.
            let _ = sender.send(!status.fields.lines().any(|line| line == "proxy_clients:0"));
        });
        if has_clients.recv_timeout(left) != Ok(true) {
            return;
        }
        thread::sleep(Duration::from_millis(1));
    }
}
