//! The ports of a Sentinel at which plain clients find the primary, on a thread and a driver of
//! their own: what goes through them does not keep the Sentinel from watching.

use machine::Address;
use proxy::{Forwarder, Setup};
use shell::{Driver, LogSink, Options, Post, SPARE_FILES};
use std::thread;

/// The Sentinel's address in the process.
pub(crate) const SENTINEL: Address = Address(0);
/// The forwarder's.
pub(crate) const FORWARDER: Address = Address(1);

/// Descriptors that are kept free for links to other servers and Sentinels.
const LINK_FILES: u64 = 96;

/// How many clients the Sentinel's port and the proxy ports may each have while both are in use.
/// A Sentinel client takes one descriptor and a proxied client two.
pub(crate) fn client_limit(maxclients: u32) -> Result<u32, std::io::Error> {
    Ok((available_files(3 * u64::from(maxclients))? / 3).max(1) as u32)
}

/// Raises the limit on open files, and returns how many of those `wanted` clients can have.
pub(crate) fn available_files(wanted: u64) -> Result<u64, std::io::Error> {
    let limit = shell::raise_open_files(wanted + SPARE_FILES + LINK_FILES)?;
    let available = limit.saturating_sub(SPARE_FILES);
    Ok((available - LINK_FILES.min(available / 4)).min(wanted))
}

/// Runs it. When it ends, so does the process: whoever started that sees that something is wrong.
pub(crate) fn start(setup: Setup, post: Post, log: LogSink) -> std::io::Result<()> {
    let options = Options { log, post, address: FORWARDER, ..Options::default() };
    let mut driver = Driver::new(Forwarder::new(setup), options)?;
    thread::Builder::new().name("forwarder".into()).spawn(move || {
        shell::allocator::counted(|| {
            let status = driver.run().unwrap_or_else(|error| {
                eprintln!("holdfast: passing clients on failed: {error}");
                1
            });
            std::process::exit(status);
        });
    })?;
    Ok(())
}
