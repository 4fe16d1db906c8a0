//! Sentinels that know the servers by host name are restarted, fail over and back, and replace a
//! killed primary.

use crate::harness::{Setup, Topology};

fn fail_over_by_name(server: &str, announce: &str) {
    let sentinel =
        format!("sentinel resolve-hostnames yes\nsentinel announce-hostnames {announce}");
    let mut setup = Setup::with(Topology::Sentinel, "localhost", server, &sentinel);
    setup.sentinels.iter_mut().for_each(|sentinel| sentinel.restart());
    // The original primary is the preferred replica, so the second failover returns to it.
    setup.servers[0].run("CONFIG SET replica-priority 1");
    setup.sentinel_failover();
    setup.sentinel_failover();
    assert_eq!(setup.settle()[0].primary, 0);

    setup.servers[0].server.process.kill();
    setup.verify();
    setup.start_all(None);
    setup.verify();
}

#[test]
fn replicas_announce_names_and_sentinels_announce_addresses() {
    fail_over_by_name("replica-announce-ip localhost", "no");
}

#[test]
fn only_the_primary_is_named() {
    fail_over_by_name("", "no");
}

#[test]
fn replicas_and_sentinels_announce_names() {
    fail_over_by_name("replica-announce-ip localhost", "yes");
}
