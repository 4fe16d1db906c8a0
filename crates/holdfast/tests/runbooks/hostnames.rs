//! Sentinels that know the servers by host name are restarted, fail over and back, and replace a
//! killed primary.

use crate::harness::{Deployment, Topology};

fn fail_over_by_name(server: &str, announce: &str) {
    let sentinel =
        format!("sentinel resolve-hostnames yes\nsentinel announce-hostnames {announce}");
    let mut deployment = Deployment::with(Topology::Sentinel, "localhost", server, &sentinel);
    deployment.sentinels.iter_mut().for_each(|sentinel| sentinel.restart());
    // The original primary is the preferred replica, so the second failover returns to it.
    deployment.servers[0].run("CONFIG SET replica-priority 1");
    deployment.sentinel_failover();
    deployment.sentinel_failover();
    assert_eq!(deployment.settle()[0].primary, 0);

    deployment.servers[0].server.process.kill();
    deployment.verify();
    deployment.start_all(None);
    deployment.verify();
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
