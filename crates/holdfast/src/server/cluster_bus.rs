//! Runs the cluster's control plane on its own thread and driver, so that a busy data plane does
//! not delay the cluster bus.

use crate::addresses::bind_addresses;
use cluster::{Cluster, Setup};
use driver::{Driver, LogSink, Mailboxes, Options, TlsContext};
use machine::{Address, Level};
use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener};
use std::thread;
use std::time::Duration;

/// The data plane's address in the process.
pub(crate) const NODE: Address = Address(0);
/// The control plane's address in the process.
pub(crate) const CONTROL: Address = Address(1);

/// The control plane's setup and listen addresses.
pub(crate) struct Bus {
    setup: Setup,
    /// Additional listen addresses, and whether each is required.
    also_at: Vec<(IpAddr, bool)>,
}

/// Builds the setup. The cluster bus listens on the same addresses as the client port.
pub(crate) fn setup(config: &config::Config, seed: u64) -> Bus {
    let mut control = config::cluster::control(config);
    let mut addresses = bind_addresses(config);
    // Put a required address first.
    addresses.sort_by_key(|(_, must)| !must);
    if let Some((first, _)) = addresses.first() {
        control.bind = *first;
    }
    let also_at = addresses.into_iter().skip(1).collect();
    let setup = Setup { config: control, seed, node: NODE };
    Bus { setup, also_at }
}

/// Attempts to bind the bus port, and the first retry delay, which doubles each time.
const TRIES: u32 = 6;
const PAUSE: Duration = Duration::from_millis(100);

/// Redis's exact message.
const PORT_TOO_HIGH: &str = "Redis port number too high. Cluster communication port is 10,000 port \
    numbers higher than your Redis port. Your Redis port number must be 55535 or less.";

/// The bus port usually appears in no configuration file, so the error has to explain it.
const PORT_IN_USE: &str = " The cluster bus uses the client port plus 10000, unless 'cluster-port' \
    is set. Set 'cluster-port' to a free port.";

/// Waits until the bus port is free. It is often in the ephemeral range, where an outgoing
/// connection may hold it briefly. Runs before the node starts, so that the node does not report
/// readiness and then fail.
pub(crate) fn await_port(
    bus: &Bus,
    config: &config::Config,
    log: &mut LogSink,
) -> Result<(), String> {
    if config::cluster::bus_port(config).is_none() {
        log(Level::Warning, PORT_TOO_HIGH);
        return Err(PORT_TOO_HIGH.into());
    }
    let (bind, port) = (bus.setup.config.bind, bus.setup.config.bus_port);
    let mut pause = PAUSE;
    for left in (0..TRIES).rev() {
        match TcpListener::bind((bind, port)) {
            Ok(_) => return Ok(()),
            Err(error) if left == 0 || error.kind() != ErrorKind::AddrInUse => {
                let why = client::reason(&error);
                let advice = if error.kind() == ErrorKind::AddrInUse { PORT_IN_USE } else { "" };
                let text =
                    format!("Failed listening on port {port} (cluster): {why}, aborting.{advice}");
                log(Level::Warning, &text);
                return Err(text);
            }
            Err(_) => {}
        }
        let ms = pause.as_millis();
        log(Level::Warning, &format!("Cluster bus port {port} is in use; retrying in {ms} ms"));
        thread::sleep(pause);
        pause *= 2;
    }
    Ok(())
}

/// Starts the control plane thread. If it stops (port in use, corrupt nodes.conf), the process
/// exits: a node that its peers cannot reach must not keep serving.
pub(crate) fn start(
    bus: Bus,
    post: Mailboxes,
    tls: TlsContext,
    log: LogSink,
) -> std::io::Result<()> {
    let Bus { setup, also_at } = bus;
    let options = Options {
        log,
        mailboxes: post,
        address: CONTROL,
        extra_bind: also_at,
        measures_process: false,
        tls: tls.for_cluster_bus(),
        ..Options::default()
    };
    let mut driver = Driver::new(Cluster::new(setup), options)?;
    thread::Builder::new().name("cluster bus".into()).spawn(move || {
        driver::affinity::join(driver::affinity::Group::Background);
        driver::allocator::counted(|| {
            let status = driver.run().unwrap_or_else(|error| {
                eprintln!("holdfast: the cluster bus failed: {error}");
                1
            });
            std::process::exit(status);
        });
    })?;
    Ok(())
}
