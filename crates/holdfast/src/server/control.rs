//! The cluster's control plane, on a thread and a driver of its own: a busy data plane does not
//! silence the bus.

use crate::addresses::bound;
use cluster::{Cluster, Setup};
use machine::{Address, Level};
use shell::{Driver, LogSink, Options, Post};
use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener};
use std::thread;
use std::time::Duration;

/// The data plane's address in the process.
pub(crate) const NODE: Address = Address(0);
/// The control plane's.
pub(crate) const CONTROL: Address = Address(1);

/// What the control plane is made from, and where it meets its peers.
pub(crate) struct Bus {
    setup: Setup,
    /// The addresses beside the first, and whether each must be there.
    also_at: Vec<(IpAddr, bool)>,
}

/// The control plane listens wherever clients do.
pub(crate) fn setup(config: &node::config::Config, seed: u64) -> Bus {
    let mut control = node::config::cluster::control(config);
    let mut places = bound(config);
    // The first is the one that must be there.
    places.sort_by_key(|(_, must)| !must);
    if let Some((first, _)) = places.first() {
        control.bind = *first;
    }
    let also_at = places.into_iter().skip(1).collect();
    let setup = Setup { config: control, seed, node: NODE };
    Bus { setup, also_at }
}

/// How often the bus port is tried, and the first pause in between; each is twice the one before.
const TRIES: u32 = 6;
const PAUSE: Duration = Duration::from_millis(100);

/// As Redis says it.
const PORT_TOO_HIGH: &str = "Redis port number too high. Cluster communication port is 10,000 port \
    numbers higher than your Redis port. Your Redis port number must be 55535 or less.";

/// Waits until the bus port can be had. It often lies where the system takes ports for outgoing
/// connections, one of which may have it for a moment. A node is not begun before: nobody must
/// read that it is ready when it is not.
pub(crate) fn await_port(
    bus: &Bus,
    config: &node::config::Config,
    log: &mut LogSink,
) -> Result<(), String> {
    if node::config::cluster::bus_port(config).is_none() {
        log(Level::Warning, PORT_TOO_HIGH);
        return Err(PORT_TOO_HIGH.into());
    }
    let (bind, port) = (bus.setup.config.bind, bus.setup.config.bus_port);
    let mut pause = PAUSE;
    for left in (0..TRIES).rev() {
        match TcpListener::bind((bind, port)) {
            Ok(_) => return Ok(()),
            Err(error) if left == 0 || error.kind() != ErrorKind::AddrInUse => {
                let why = tool_client::reason(&error);
                let text = format!("Failed listening on port {port} (cluster): {why}, aborting.");
                log(Level::Warning, &text);
                return Err(text);
            }
            Err(_) => {}
        }
        let ms = pause.as_millis();
        log(Level::Warning, &format!("The bus port {port} is taken; trying again in {ms} ms"));
        thread::sleep(pause);
        pause *= 2;
    }
    Ok(())
}

/// Runs the control plane. When it ends (its port is taken, its file is damaged), so does the
/// process: a node that cannot be reached by its peers must not go on serving.
pub(crate) fn start(bus: Bus, post: Post, log: LogSink) -> std::io::Result<()> {
    let Bus { setup, also_at } = bus;
    let options = Options { log, post, address: CONTROL, also_at, ..Options::default() };
    let mut driver = Driver::new(Cluster::new(setup), options)?;
    thread::Builder::new().name("cluster bus".into()).spawn(move || {
        shell::allocator::counted(|| {
            let status = driver.run().unwrap_or_else(|error| {
                eprintln!("holdfast: the cluster bus failed: {error}");
                1
            });
            std::process::exit(status);
        });
    })?;
    Ok(())
}
