//! Servers that return from a restart or a partition with incomplete knowledge of their shard.

use super::deployment::Deployment;
use super::fixtures::{SETTLING, fail, lossless_shape, partition, start, three_hosts};
use super::plan::DeploymentSpec;
use crate::server::PORT;
use machine::Span;
use sim::local_client::{send_locally, show};

#[test]
fn a_replaced_primary_does_not_acknowledge_a_write_when_it_finds_its_shard_disabled() {
    let mut site = three_hosts(1, false);
    partition(&mut site, 0);
    let writer = send_locally(&mut site.world, site.programs[0].host, PORT, "SET k lost");
    let successor = fail(&mut site, 0, partition);
    assert_eq!(show(&site.request(successor, "CONFIG SET lossless no").unwrap()), "OK");
    site.world.heal_all();
    site.world.run_for(SETTLING);
    assert_eq!(show(&site.request(successor, "GET k").unwrap()), "(null)");
    assert_eq!(writer.borrow().replies, []);
}

#[test]
fn a_server_whose_last_run_id_was_not_saved_does_not_replicate_from_itself() {
    let shape = DeploymentSpec { lossless: None, files: false, ..lossless_shape(1, false) };
    let mut site = start(1, &DeploymentSpec { servers: 2, colocated: false, ..shape });
    let (host, path) = (site.programs[1].host, "replicas-7000.conf");
    let old_record = site.world.file(host, path).unwrap().to_vec();
    site.kill(1);
    site.restart(1);
    site.run(SETTLING).unwrap();
    site.kill(0);
    site.run(SETTLING).unwrap();
    assert_eq!(site.programs[2].reported_primary(), Some(1));
    site.kill(1);
    site.world.write_file(host, path, &old_record);
    site.restart_as(1, None);
    site.run(SETTLING).unwrap();
    assert_eq!(site.programs[1].field("role"), Some("master"));
}

#[test]
fn the_only_copy_stays_in_sync_across_a_shutdown_just_after_a_full_disk() {
    let mut site = three_hosts(1, true);
    let host = site.programs[0].host;
    site.request(0, "SET k v").unwrap();
    site.world.fill_disk(host, true);
    for replica in [1, 2] {
        site.kill(replica);
    }
    site.run(Span::secs(5)).unwrap();
    site.world.fill_disk(host, false);
    site.shut_down(0, "SAVE").unwrap();
    site.restart(0);
    site.run(SETTLING).unwrap();
    assert_eq!(show(&site.request(0, "GET k").unwrap()), "v");
}

#[test]
fn a_primary_that_is_replaced_before_its_group_id_has_spread_rejoins() {
    let down_after = Span::secs(2);
    let shape = DeploymentSpec { lossless: None, down_after, ..lossless_shape(1, false) };
    let mut site = Deployment::new(1, &shape);
    // The primary creates the ID 3 s after its start, which is 2 s after the Sentinels'.
    site.run(Span::millis(1900)).unwrap();
    partition(&mut site, 0);
    site.run(Span::millis(1800)).unwrap();
    let has_id = |server: usize| site.programs[server].field("sentinel_group").is_some();
    assert_eq!([0, 1, 2].map(has_id), [true, false, false]);
    site.run(Span::secs(40)).unwrap();
    site.world.heal_all();
    site.run(Span::secs(40)).unwrap();
    assert_eq!(site.programs[0].field("master_link_status"), Some("up"));
}
