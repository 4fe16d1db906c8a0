//! Switching the bus of a running cluster to TLS.

use crate::rig::{Rig, TIMEOUT};
use cluster::message::ToCluster;
use cluster::{Config, Transport};
use machine::Span;

fn configure(rig: &mut Rig, index: usize, tls: bool) {
    let transport = Transport { tls, tls_port: 7100, ..Transport::default() };
    let config = Config { port: 7000, transport, node_timeout: TIMEOUT, ..Config::default() };
    rig.send(index, ToCluster::Settings(Box::new(config)));
}

fn knows_both_ports(rig: &Rig) -> bool {
    rig.servers.iter().all(|server| {
        let topology = server.seen.borrow().topology.clone().expect("it has started");
        topology.nodes.iter().all(|node| (node.at.tcp_port, node.at.tls_port) == (7000, 7100))
    })
}

#[test]
fn nodes_switch_to_tls_one_at_a_time_without_an_outage() {
    for seed in 0..3 {
        let mut rig = Rig::formed(seed);
        (0..6).for_each(|index| configure(&mut rig, index, false));
        rig.wait("the TLS ports are known", Span::secs(5), knows_both_ports);
        for index in 0..6 {
            configure(&mut rig, index, true);
            let is_disturbed = |rig: &Rig| !rig.is_settled() || !knows_both_ports(rig);
            assert!(!rig.until(Span::millis(2 * TIMEOUT), is_disturbed), "seed {seed}, {index}");
        }
        // A crash is detected as quickly as in plaintext.
        rig.kill(0);
        rig.wait("takeover", Span::millis(500), |rig| rig.writer(0) == Some(3));
        // It restarts without TLS, so it must not be able to join.
        rig.restart(0);
        assert!(!rig.until(Span::secs(3), |rig| rig.is_replica(0)));
        configure(&mut rig, 0, true);
        rig.wait("rejoin", Span::secs(10), |rig| rig.is_replica(0));
    }
}

#[test]
fn a_node_may_switch_before_it_knows_the_tls_ports_of_the_others() {
    for seed in 0..3 {
        let mut rig = Rig::formed(seed);
        (0..6).for_each(|index| configure(&mut rig, index, index == 0));
        let is_disturbed = |rig: &Rig| rig.writer(0) != Some(0);
        assert!(!rig.until(Span::millis(3 * TIMEOUT), is_disturbed), "seed {seed}");
        assert!(rig.is_settled() && knows_both_ports(&rig), "seed {seed}");
    }
}
