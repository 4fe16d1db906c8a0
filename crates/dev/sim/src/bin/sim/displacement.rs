//! Another cluster node at the address of a dead server, as when a pod's address is reused.

use crate::deployment::Deployment;
use crate::server::{self, Shared, ip};
use machine::Address;
use sim::HostId;
use std::net::{IpAddr, Ipv4Addr};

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
        let machines =
            server::start(world, host, number, &self.shape.settings, false, Shared::default());
        server.occupant = Some(Occupant { host, machines });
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
