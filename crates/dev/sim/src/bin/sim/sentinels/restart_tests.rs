//! Servers that return from a restart or a partition with incomplete knowledge of their shard.

use super::deployment::Deployment;
use super::fixtures::{SETTLING, lossless_shape, partition, start};
use super::plan::DeploymentSpec;
use machine::Span;

#[test]
fn a_server_whose_last_run_id_was_not_saved_does_not_replicate_from_itself() {
    let shape = DeploymentSpec { lossless: None, files: false, ..lossless_shape(1) };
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
fn a_primary_that_is_replaced_before_its_group_id_has_spread_rejoins() {
    let down_after = Span::secs(2);
    let shape = DeploymentSpec { lossless: None, down_after, ..lossless_shape(1) };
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
