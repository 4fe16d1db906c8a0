//! Runs the lease keeper on its own thread and driver, once the server is a lossless primary.

use driver::{Driver, LogSink, Mailboxes, Options, TlsContext};
use machine::{Address, Level};
use node::LeaseKeeper;
use std::thread;

/// Its address in the process.
const KEEPER: Address = Address(3);

/// Has the first message start it. Returns its address.
pub(crate) fn prepare(post: &Mailboxes, tls: TlsContext, mut log: LogSink) -> Address {
    // The driver gets no log, because a stalled disk would block it.
    let (mailboxes, address, measures_process) = (post.clone(), KEEPER, false);
    let options =
        Options { mailboxes, address, measures_process, tls, dir: None, ..Options::default() };
    post.start_on_demand(KEEPER, move || {
        if let Err(error) =
            thread::Builder::new().name("lease keeper".into()).spawn(|| run(options))
        {
            let effect = "a command that outlasts lossless-lease will cause a failover";
            log(Level::Warning, &format!("Cannot start the lease keeper: {error}; {effect}"));
        }
    });
    KEEPER
}

fn run(options: Options) {
    driver::affinity::join(driver::affinity::Group::Background);
    driver::allocator::counted(|| {
        let driver = Driver::new(LeaseKeeper::default(), options);
        if let Err(error) = driver.and_then(|mut driver| driver.run()) {
            eprintln!("holdfast: the lease keeper failed: {error}");
        }
    });
}
