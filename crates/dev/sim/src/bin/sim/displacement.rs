//! Another cluster node at the address of a dead server, as when a pod's address is reused.

use crate::deployment::Deployment;
use crate::lossless::Directives;
use crate::server::ip;
use machine::Address;
use sim::HostId;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;

/// The node that has a server's address.
pub(crate) struct Occupant {
    host: HostId,
    machines: [Address; 2],
}

/// An address to which nothing connects.
fn unused_ip(host: HostId) -> IpAddr {
    Ipv4Addr::new(10, 0, 3, host.0 as u8).into()
}

impl Deployment {
    /// Kills a server, and starts an empty node at its address until the server restarts.
    pub(crate) fn displace(&mut self, number: usize) {
        self.kill(number);
        let (world, server) = (&mut self.world, &mut self.servers[number]);
        world.set_address(server.host, unused_ip(server.host));
        let host = world.host(&format!("x{number}"), ip(number));
        // The checks of lossless mode know only the servers' files, so it must not be a witness.
        world.fill_disk(host, self.lossless.is_some());
        let node = world.next_address();
        let (bus, directives) = (Address(node.0 + 1), Directives::default);
        let [first, second] = [(); 2].map(|()| self.shape.settings.of_server(number));
        world.start(host, move |seed| {
            first.node((seed, &directives()), bus, None, &Rc::default(), &Rc::default())
        });
        world.start(host, move |seed| second.bus((seed, &directives()), node));
        world.group_as_process(&[node, bus]);
        server.occupant = Some(Occupant { host, machines: [node, bus] });
    }

    /// Returns its address to a displaced server.
    pub(crate) fn end_displacement(&mut self, number: usize) {
        let server = &mut self.servers[number];
        let Some(Occupant { host, machines }) = server.occupant.take() else { return };
        for machine in machines {
            self.world.kill(machine);
        }
        self.world.set_address(host, unused_ip(host));
        self.world.set_address(server.host, ip(number));
    }
}
