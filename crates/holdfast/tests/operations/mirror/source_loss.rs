//! A new copy replaces the target's data only if the source still has that data.

use super::{copy, mirror, standby, start};
use crate::support::backup::{at, contents, populate};
use crate::support::replication::replicate_from;
use testkit::{Process, Relay, Server, TestDir, until};

const REFUSAL: &str = "restart the mirror with --confirm-loss ";

/// Waits until the mirror refuses to replace the target's data, and returns the ID to confirm.
fn refusal(process: &Process) -> String {
    until("a refusal", || {
        let log = process.log();
        assert!(!log.contains("Loading 0 keys"), "{log}");
        Some(log.split_once(REFUSAL)?.1.split_once('.')?.0.to_string())
    })
}

#[test]
fn a_source_that_restarts_empty_leaves_the_target_to_be_promoted() {
    let (mut source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    populate(source.port);
    let expected = contents(source.port);
    let mut process = copy(&dir, [source.port, target.port], &["--replace"]);
    source.restart();
    refusal(&process);
    let said = mirror(&["switch", &at(source.port), &at(target.port)], 1);
    assert!(said.contains("not a copy of this source"), "{said}");
    mirror(&["promote", &at(target.port)], 0);
    assert_eq!(contents(target.port), expected);
    assert!(process.wait().success());
}

#[test]
fn a_rolled_back_source_needs_a_confirmation_of_exactly_that_loss() {
    let (mut source, target, dir) = (Server::with(&[]), standby(), TestDir::new());
    let ports = [source.port, target.port];
    source.client().ok("SET saved 1");
    let process = copy(&dir, ports, &[]);
    source.client().lines(&["SAVE", "SET lost 1"]);
    target.client().repeat_until("GET lost", "1");
    source.restart();
    let id = refusal(&process);
    drop(process);

    // A container restarts with its options, and without its directory.
    let new_dir = TestDir::new();
    refusal(&start(&new_dir, ports, &["--replace", "--confirm-loss", "1"]));
    assert_eq!(target.client().line("MGET saved lost"), "[1 1]");

    let process = start(&dir, ports, &["--confirm-loss", &id]);
    source.client().ok("SET new 1");
    target.client().repeat_until("MGET saved lost new", "[1 (null) 1]");
    source.restart();
    until("another refusal", || {
        let log = process.log();
        (!log.rsplit_once(REFUSAL)?.1.starts_with(&id)).then_some(())
    });
    assert_eq!(target.client().line("GET new"), "1");
}

#[test]
fn an_address_that_leads_to_another_deployment_is_not_copied() {
    let (source, other, target, dir) =
        (Server::with(&[]), Server::with(&[]), standby(), TestDir::new());
    source.client().ok("SET own 1");
    other.client().lines(&["SET foreign 1", "SET more 1"]);
    let relay = Relay::to(source.port).expect("a relay");
    let process = copy(&dir, [relay.port, target.port], &[]);
    relay.redirect(other.port);
    relay.interrupt();
    refusal(&process);
    assert_eq!(target.client().line("MGET own foreign"), "[1 (null)]");

    relay.redirect(source.port);
    relay.interrupt();
    source.client().ok("SET later 1");
    target.client().repeat_until("MGET own foreign later", "[1 (null) 1]");
}

#[test]
fn a_gap_in_the_same_history_causes_a_new_copy_also_after_a_failover() {
    let small_backlog = ["--repl-diskless-sync-delay", "0", "--repl-backlog-size", "16384"];
    let (source, replica) = (Server::with(&small_backlog), Server::with(&small_backlog));
    let (target, dir) = (standby(), TestDir::new());
    replicate_from(&replica, source.port);
    source.client().ok("SET old 1");
    drop(copy(&dir, [source.port, target.port], &[]));

    let overflow: Vec<String> = (0..4000).map(|n| format!("SET filler {n:01000}")).collect();
    source.client().lines(&overflow);
    source.client().ok("RENAME old new");
    replica.client().repeat_until("GET new", "1");
    replica.client().ok("REPLICAOF NO ONE");
    let process = start(&dir, [replica.port, target.port], &[]);
    target.client().repeat_until("MGET old new", "[(null) 1]");
    assert!(process.log().contains("The log has a gap"), "{}", process.log());
}

#[test]
fn a_target_that_has_lost_its_data_gets_a_new_copy() {
    let (source, mut target, dir) = (Server::with(&[]), standby(), TestDir::new());
    source.client().ok("SET key 1");
    let _process = copy(&dir, [source.port, target.port], &[]);
    target.restart();
    target.client().repeat_until("GET key", "1");
}
