//! An asynchronous primary that is cut off stops its writes, and keeps those that it has accepted.

use super::deployment::Deployment;
use super::fixtures::{SETTLING, lossless_shape, partition, start};
use super::plan::DeploymentSpec;
use machine::Span;
use sim::local_client::show;

const REJECTED: &str = "NOREPLICAS This primary is cut off from its replicas and Sentinels, which \
    may replace it. If their hosts are lost, send it REPLICAOF NO ONE.";
/// The silence that stops the writes, and a run of the cron.
const SILENCE: Span = Span::millis(2200);

/// Three hosts with the servers 0 to 2 and the Sentinels 3 to 5.
fn three_hosts(seed: u64) -> Deployment {
    let down_after = Span::secs(5);
    start(seed, &DeploymentSpec { lossless: None, down_after, ..lossless_shape(seed) })
}

fn write(site: &mut Deployment) -> String {
    show(&site.request(0, "SET probe written-while-cut-off").unwrap()).trim_matches('-').into()
}

/// The log of the first host.
fn log(site: &Deployment) -> String {
    let lines = site.world.transcript().iter().filter(|line| line.host == "s0");
    lines.map(|line| format!("{line}\n")).collect::<Vec<_>>().concat()
}

fn has_logged(site: &Deployment, text: &str) -> bool {
    log(site).contains(text)
}

/// The content of the file in which server 0 has kept its data.
fn kept_file(site: &Deployment) -> Option<&[u8]> {
    let mut lines = site.world.transcript().iter().filter(|line| line.host == "s0");
    let start = lines.find_map(|line| line.text.split_once("'dump-kept-"))?.1;
    site.world.file(site.programs[0].host, &format!("dump-kept-{}", start.split_once('\'')?.0))
}

#[test]
fn a_cut_off_primary_stops_its_writes_and_saves_those_that_the_failover_discards() {
    for seed in 0..4 {
        let mut site = three_hosts(seed);
        site.request(0, "CONFIG SET rdbcompression no").unwrap();
        partition(&mut site, 0);
        assert_eq!(write(&mut site), "OK");
        site.run(SILENCE).unwrap();
        assert_eq!(write(&mut site), REJECTED, "seed {seed}");
        assert_eq!(show(&site.request(0, "GET probe").unwrap()), "written-while-cut-off");
        site.run(SETTLING).unwrap();
        site.world.heal_all();
        site.run(Span::secs(40)).unwrap();
        assert_eq!(site.programs[0].field("master_link_status"), Some("up"), "seed {seed}");
        assert!(!has_logged(&site, "Accepting writes again"), "seed {seed}: {}", log(&site));
        let kept = String::from_utf8_lossy(kept_file(&site).expect("a file"));
        assert!(kept.contains("written-while-cut-off"), "seed {seed}");
    }
}

#[test]
fn writes_resume_after_a_partition_without_a_failover() {
    let mut site = three_hosts(1);
    partition(&mut site, 0);
    site.run(SILENCE).unwrap();
    assert_eq!(write(&mut site), REJECTED);
    site.world.heal_all();
    site.run(Span::secs(3)).unwrap();
    assert_eq!(write(&mut site), "OK");
}

/// Restarts server 0, and waits until it has given up asking its Sentinels and replicas.
fn restart_primary(site: &mut Deployment, is_clean: bool) {
    if is_clean {
        site.shut_down(0, "SAVE").unwrap();
    } else {
        site.kill(0);
    }
    site.restart(0);
    site.run(Span::secs(4)).unwrap();
}

#[test]
fn a_primary_that_restarts_in_a_partition_accepts_no_write() {
    for (delay, is_clean) in [(Span(0), false), (SILENCE, false), (SILENCE, true)] {
        let mut site = three_hosts(1);
        partition(&mut site, 0);
        site.run(delay).unwrap();
        for _ in 0..2 {
            restart_primary(&mut site, is_clean);
            assert_eq!(write(&mut site), REJECTED, "{delay:?}, {is_clean}");
            site.run(Span::secs(70)).unwrap();
        }
        site.world.heal_all();
        site.run(Span::secs(60)).unwrap();
        assert_eq!(site.programs[0].field("master_link_status"), Some("up"));
        assert!(!has_logged(&site, "Accepting writes again"), "{}", log(&site));
    }
}

#[test]
fn after_a_power_failure_the_primary_waits_for_its_peers_or_the_operator() {
    for has_peers in [true, false] {
        let mut site = three_hosts(1);
        let hosts = [0, 1, 2].map(|server| site.programs[server].host);
        for host in hosts.iter() {
            site.crash(*host);
        }
        site.power_on(hosts[0]);
        site.run(Span::secs(4)).unwrap();
        assert_eq!(write(&mut site), REJECTED);
        if has_peers {
            site.power_on(hosts[1]);
            site.run(Span::secs(3)).unwrap();
        } else {
            site.request(0, "REPLICAOF NO ONE").unwrap();
            site.run(Span::secs(1)).unwrap();
            restart_primary(&mut site, false);
        }
        assert_eq!(write(&mut site), "OK", "{}", log(&site));
    }
}

#[test]
fn a_primary_that_was_shut_down_first_can_be_started_alone() {
    let mut site = three_hosts(1);
    site.shut_down(0, "SAVE").unwrap();
    site.kill(3);
    for server in [1, 2] {
        site.crash(site.programs[server].host);
    }
    site.restart(0);
    site.run(SETTLING).unwrap();
    assert_eq!(write(&mut site), "OK");
    assert!(!has_logged(&site, "Rejecting writes"));
}

#[test]
fn a_crashed_primary_does_not_wait_for_sentinels_that_have_been_stopped() {
    let mut site = three_hosts(1);
    (0..6).for_each(|program| site.kill(program));
    site.restart(0);
    site.run(SETTLING).unwrap();
    assert_eq!(write(&mut site), "OK");
    assert!(!has_logged(&site, "Rejecting writes"));
}

#[test]
fn writes_continue_unless_the_silent_peers_could_replace_the_primary() {
    for (silent, stopped) in [
        (&[1, 2, 4][..], &[][..]),
        (&[1, 3, 4, 5], &[]),
        (&[1, 2, 4], &[5]),
        (&[4, 5], &[1, 2]),
        (&[], &[1, 2, 3, 4, 5]),
    ] {
        let mut site = three_hosts(1);
        for program in stopped {
            site.kill(*program);
        }
        site.run(Span::secs(1)).unwrap();
        for program in silent {
            site.pause(*program);
        }
        site.run(SETTLING).unwrap();
        assert!(!has_logged(&site, "Rejecting writes"), "{silent:?}, {stopped:?}");
        assert_eq!(write(&mut site), "OK");
    }
}

#[test]
fn a_primary_does_not_take_its_own_stall_for_silence() {
    let mut site = three_hosts(1);
    site.pause(0);
    site.run(Span::secs(3)).unwrap();
    site.resume(0);
    site.run(SETTLING).unwrap();
    assert!(!has_logged(&site, "Rejecting writes"));
}

#[test]
fn an_operator_can_let_the_last_host_serve() {
    let mut site = three_hosts(1);
    for server in [1, 2] {
        site.crash(site.programs[server].host);
    }
    site.run(SILENCE).unwrap();
    assert_eq!(write(&mut site), REJECTED);
    site.request(0, "REPLICAOF NO ONE").unwrap();
    site.run(SETTLING).unwrap();
    assert_eq!(write(&mut site), "OK");
}

#[test]
fn a_demoted_primary_that_has_lost_no_write_saves_no_file() {
    let mut site = three_hosts(1);
    for client in site.clients.clone() {
        site.world.crash(client);
    }
    site.run(Span::secs(1)).unwrap();
    partition(&mut site, 0);
    // A message is not data, but it rules out a partial resync.
    site.request(0, "PUBLISH news hello").unwrap();
    site.run(SETTLING).unwrap();
    site.world.heal_all();
    site.run(Span::secs(40)).unwrap();
    assert_eq!(site.programs[0].field("master_link_status"), Some("up"));
    assert!(has_logged(&site, "Flushing old data") && kept_file(&site).is_none(), "{}", log(&site));
}
