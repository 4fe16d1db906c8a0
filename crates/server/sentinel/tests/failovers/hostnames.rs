//! Servers that are known by host names.

use crate::world::{PRIMARY, REPLICA, World};
use machine::Span;
use std::net::{IpAddr, Ipv6Addr};

const IP: [u8; 4] = [10, 0, 0, 1];

/// A Sentinel that has not started and will monitor the primary as `db-0`.
fn by_name(more: &str) -> World {
    let mut world = World::unstarted("db-0", &format!("\nresolve-hostnames yes{more}"));
    world.dns = [("db-0", vec![IP.into()]), ("db-1", vec![IP.into()])].into();
    world
}

#[test]
fn a_replica_with_two_names_or_addresses_is_one_replica() {
    for announced in ["db-1", "10.0.0.2"] {
        let mut world = by_name("\nknown-replica db 10.0.0.1 2");
        world.server(REPLICA).announced = announced;
        world.start();
        assert!(world.ask("SENTINEL REPLICAS db").starts_with("*1 "), "{announced}");
        world.log.clear();
        world.pass(30_000);
        assert_eq!(world.log, [""; 0], "the duplicate is not added again");
        world.kill(PRIMARY);
        world.pass(5000);
        assert_eq!((world.primary(), world.primaries()), (REPLICA, vec![REPLICA]), "{announced}");
    }
}

#[test]
fn the_primary_is_not_its_own_replica() {
    let mut world = World::new("\nknown-replica db 10.0.0.2 1");
    assert!(world.ask("SENTINEL REPLICAS db").starts_with("*1 "));
    assert_eq!(world.primaries(), [PRIMARY]);
}

#[test]
fn a_name_that_stops_resolving_keeps_its_last_address() {
    let mut world = by_name("");
    world.start();
    world.dns.clear();
    for _ in 0..3 {
        world.disconnect(PRIMARY);
        world.pass(10_000);
    }
    assert!(!world.has_logged("+sdown"));
    assert!(world.has_logged("Failed to resolve hostname 'db-0': using its last address 10.0.0.1"));
}

#[test]
fn a_name_that_moves_is_followed() {
    let mut world = by_name("\ndown-when-refused db no");
    world.start();
    world.kill(PRIMARY);
    world.dns.insert("db-0", vec![[10, 0, 0, 7].into()]);
    world.pass(100);
    world.restart(PRIMARY);
    world.pass(1000);
    assert_eq!(world.ask("SENTINEL GET-MASTER-ADDR-BY-NAME db"), "*2 $8 10.0.0.7 $1 1 ");
}

#[test]
fn a_manual_failover_can_return_to_a_primary_known_by_name() {
    for more in ["", "\nannounce-hostnames yes"] {
        let mut world = by_name(more);
        world.start();
        for primary in [REPLICA, PRIMARY] {
            assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
            world.pass(1000);
            assert_eq!((world.primary(), world.primaries()), (primary, vec![primary]));
        }
    }
}

#[test]
fn a_slow_name_server_causes_no_failover() {
    let mut world = by_name("\nknown-replica db 10.0.0.1 2");
    world.dns_delay = Span::secs(5);
    world.start();
    world.disconnect(PRIMARY);
    world.pass(10_000);
    assert!(!world.has_logged("+sdown"));
    assert!(world.ask("SENTINEL MASTER db").contains("flags $6 master "));
}

#[test]
fn every_address_of_a_name_is_tried() {
    let mut world = by_name("");
    world.dns.insert("db-0", vec![IpAddr::V6(Ipv6Addr::LOCALHOST), IP.into()]);
    world.start();
    assert!(world.ask("SENTINEL MASTER db").contains("flags $6 master "));
    assert_eq!(world.ask("SENTINEL GET-MASTER-ADDR-BY-NAME db"), "*2 $8 10.0.0.1 $1 1 ");
}
