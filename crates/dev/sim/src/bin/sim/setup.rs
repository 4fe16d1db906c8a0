//! What all kinds of simulated deployments are built from.

use config::Config;
use machine::Address;
use node::{Node, SharedSettings};
use sim::local_client::{ClientQueue, LocalClient};
use sim::{HostId, World};
use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

/// The shortest latency of a link between hosts, in nanoseconds.
const MIN_LATENCY: u64 = 50_000;

/// Builds a data plane whose secret and run ID follow from `seed`.
pub(crate) fn new_node(
    config: Config,
    seed: u64,
    control: Address,
    proxy: Option<Address>,
) -> Node {
    let (secret, run_id) = (u128::from(seed).to_le_bytes(), format!("{seed:040x}"));
    Node::new(node::Setup { config, secret, run_id, control, proxy })
}

/// Applies a deployment's settings file to a configuration, as a starting server does.
pub(crate) fn load_settings(file: Option<&[u8]>, config: &mut Config) -> SharedSettings {
    match file.map(|content| SharedSettings::load(content, config)) {
        Some(Ok((settings, _))) => settings,
        Some(Err(_)) => SharedSettings::after_damage(config),
        None => SharedSettings::new(config),
    }
}

/// The value of a field in a reply to INFO.
pub(crate) fn info_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Splits a command at spaces. Double quotes enclose one argument.
pub(crate) fn split_arguments(line: &str) -> Vec<&str> {
    let mut arguments = Vec::new();
    for (index, part) in line.split('"').enumerate() {
        if index % 2 == 1 {
            arguments.push(part);
        } else {
            arguments.extend(part.split_whitespace());
        }
    }
    arguments
}

/// Adds the host of a client.
pub(crate) fn client_host(world: &mut World, number: usize) -> HostId {
    world.host(&format!("c{number}"), Ipv4Addr::new(10, 0, 1, number as u8 + 1).into())
}

/// Gives each link between these hosts a random latency, of at most `longest` nanoseconds.
pub(crate) fn draw_links(world: &mut World, hosts: &[HostId], longest: u64) {
    for &from in hosts {
        for &to in hosts.iter().filter(|to| **to != from) {
            let latency = world.rng().between(MIN_LATENCY, longest);
            world.link(from, to).latency = latency;
        }
    }
}

/// A connection to a server from its own host, which the simulation drives.
#[derive(Clone)]
pub(crate) struct Console {
    pub(crate) machine: Address,
    queue: Rc<RefCell<ClientQueue>>,
}

impl Console {
    pub(crate) fn start(world: &mut World, host: HostId, port: u16) -> Self {
        let queue = Rc::<RefCell<ClientQueue>>::default();
        let (shared, target) = (Rc::clone(&queue), (Ipv4Addr::LOCALHOST, port).into());
        let machine =
            world.start(host, move |_| Box::new(LocalClient::on_demand(target, shared.clone())));
        Console { machine, queue }
    }

    /// Starts again after its host has lost power.
    pub(crate) fn restart(&self, world: &mut World) {
        self.queue.take();
        world.restart(self.machine);
    }

    /// The number of the current connection, if there is one.
    pub(crate) fn connection(&self) -> Option<u64> {
        let queue = self.queue.borrow();
        queue.connected.then_some(queue.connections)
    }

    /// Whether it is connected, and has sent all requests.
    pub(crate) fn is_idle(&self) -> bool {
        self.connection().is_some() && self.queue.borrow().outgoing.is_empty()
    }

    /// Sends an encoded request without waiting for the reply.
    pub(crate) fn send(&self, world: &mut World, request: Vec<u8>) {
        self.queue.borrow_mut().outgoing.push_back(request);
        world.wake(self.machine);
    }

    pub(crate) fn has_reply(&self) -> bool {
        !self.queue.borrow().replies.is_empty()
    }

    /// The oldest reply that has not been taken.
    pub(crate) fn take_reply(&self) -> Option<Value> {
        self.queue.borrow_mut().replies.pop_front()
    }

    pub(crate) fn discard_replies(&self) {
        self.queue.borrow_mut().replies.clear();
    }

    /// Discards the unsent requests and closes the connection, as the end of a tool does.
    pub(crate) fn hang_up(&self, world: &mut World) {
        let mut queue = self.queue.borrow_mut();
        queue.outgoing.clear();
        queue.disconnect = queue.connected;
        drop(queue);
        world.wake(self.machine);
    }
}
