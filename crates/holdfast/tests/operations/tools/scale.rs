//! `holdfast scale`, and what `doctor` says about its result.

use crate::support::backup::at;
use crate::tools::every_request;
use std::fs;
use testkit::{Deployment, Fault, Faults, Outcome, Relay, Server};
use testkit::{holdfast_command, ports, until};

/// A replica set in which all servers hold data.
fn replica_set(count: u16) -> Vec<Server> {
    deployment(count, &format!("deployment-replicas {}", count - 1))
}

fn deployment(count: u16, more: &str) -> Vec<Server> {
    deployment_of(&vec![more.into(); count.into()])
}

/// Starts a server for each of these texts with its own directives.
fn deployment_of(directives: &[String]) -> Vec<Server> {
    let mut deployment = Deployment::declare_without_password(directives.len() as u16, "");
    for own in directives {
        deployment.add(own);
    }
    deployment.settle();
    deployment.servers
}

fn scale(seed: &str, replicas: &str, more: &[&str]) -> Outcome {
    let words = ["scale", seed, "--replicas", replicas];
    Outcome::of(holdfast_command(&words).args(more))
}

#[test]
fn only_in_fails_without_an_answer() {
    // The resolver rejects the empty label without a query.
    let said = scale("nothing..invalid:6379", "1", &["--only-in"]).assert_code(1).text();
    assert!(said.contains("cannot resolve nothing..invalid:6379"), "{said}");
    scale("nothing..invalid:6379", "1", &["--only-in", "--if-exists"]).assert_code(0);
    scale(&at(ports::reserve()), "1", &["--only-in", "--if-exists"]).assert_code(1);
    scale(&at(ports::reserve()), "1", &["--only-in"]).assert_code(1);
    let locked = Server::with(&["--requirepass", "secret"]);
    assert!(scale(&at(locked.port), "1", &["--only-in"]).assert_code(1).text().contains("NOAUTH"));
}

#[test]
fn no_failed_request_makes_only_in_skip_its_work() {
    let (servers, faults) = (replica_set(3), Faults::default());
    for server in &servers {
        server.client().ok("CONFIG SET deployment-replicas 9");
    }
    let seed = at(faults.relay(servers[0].port).expect("a relay").port);
    for fault in Fault::ALL {
        // Six servers are fewer than are declared, and more than there are.
        faults.sweep(fault, every_request, |round| {
            round.run(|| scale(&seed, "5", &["--only-in"])).assert_code(1);
        });
    }
}

#[test]
fn the_numbers_are_set_and_saved_after_any_failure() {
    let (servers, faults) = (replica_set(3), Faults::default());
    let seed = at(faults.relay(servers[0].port).expect("a relay").port);
    let is_change =
        |request: &str| request.starts_with("CONFIG SET") || request == "CONFIG REWRITE";
    for fault in [Fault::ErrorReply, Fault::CloseBefore, Fault::CloseAfter] {
        faults.sweep(fault, is_change, |round| {
            servers[0].client().lines(&["CONFIG SET deployment-replicas 3", "CONFIG REWRITE"]);
            let first = round.run(|| scale(&seed, "2", &[]));
            if first.code != Some(0) || first.text().contains("cannot save") {
                scale(&seed, "2", &[]).assert_code(0);
            }
            let saved = fs::read_to_string(servers[0].config_file()).expect("a file");
            assert!(!saved.contains("deployment-replicas 3"), "{}", first.text());
        });
    }
}

#[test]
fn only_in_completes_a_removal_that_was_declared_before() {
    let servers = deployment(4, "cluster-enabled yes\ndeployment-shards 2\ndeployment-replicas 1");
    let seed = at(servers[0].port);
    let writes = "SET {a}key 1\nSET {b}key 1\n";
    let mut cli = holdfast_command(&["cli", "-c", "-p", &servers[0].port.to_string()]);
    let replies = Outcome::with_input(&mut cli, writes).text();
    assert_eq!(replies.matches("OK").count(), 2, "{replies}");
    for server in &servers {
        server.client().ok("CONFIG SET deployment-shards 1 deployment-replicas 2");
    }
    // If the manager has been faster, there is nothing to wait for.
    scale(&seed, "2", &["--only-in", "--shards", "1"]).assert_code(0);
    let keys = Vec::from_iter(servers.iter().map(|server| server.client().integer("DBSIZE")));
    assert_eq!(keys, [2, 2, 2, 0]);
}

/// Kubernetes restarts the first pod of a rolling update while it removes the surplus pods.
#[test]
fn after_only_in_the_spares_can_stop_together_with_another_server() {
    for hosts in [&["a", "a", "b", "c"][..], &["a", "a", "a", "b", "c"]] {
        let directives = |host| format!("deployment-replicas 3\ndeployment-host {host}");
        let mut servers = deployment_of(&Vec::from_iter(hosts.iter().map(directives)));
        let said = scale(&at(servers[0].port), "2", &["--only-in"]).assert_code(0).text();
        assert!(!said.contains("must keep running"), "{said}");
        servers[2..].iter_mut().for_each(|server| server.process.kill());
        until("a write", || {
            servers[..2].iter().find(|server| server.client().line("SET key 1") == "+OK")
        });
    }
}

#[test]
fn only_in_moves_the_witnesses_although_an_earlier_run_has_moved_the_data() {
    let directives = |host| format!("deployment-replicas 2\ndeployment-host {host}");
    let servers = deployment_of(&["a", "a", "b", "c"].map(directives));
    let seed = at(servers[0].port);
    let said = scale(&seed, "2", &[]).assert_code(0).text();
    assert!(said.contains("must keep running"), "{said}");
    let said = scale(&seed, "2", &["--only-in"]).assert_code(0).text();
    assert!(said.contains(&format!("without data: {}.", at(servers[3].port))), "{said}");
}

#[test]
fn only_in_does_not_scale_out_because_of_servers_that_are_only_witnesses() {
    let directives = |(host, answer)| {
        format!("deployment-replicas 1\ndeployment-host {host}\ndeployment-witness-only {answer}")
    };
    let servers =
        deployment_of(&[("a", "no"), ("a", "no"), ("b", "yes"), ("c", "yes")].map(directives));
    let said = scale(&at(servers[0].port), "2", &["--only-in"]).assert_code(0).text();
    assert!(said.contains("No server has to"), "{said}");
}

#[test]
fn a_number_that_is_not_given_stays_as_declared() {
    let servers = deployment(4, "cluster-enabled yes\ndeployment-shards 2\ndeployment-replicas 1");
    let seed = at(servers[0].port);
    let said = scale(&seed, "1", &[]).assert_code(0).text();
    assert!(said.contains("without data: none."), "{said}");
    Outcome::of(&mut holdfast_command(&["scale", &seed])).assert_code(2);
}

#[test]
fn the_numbers_are_set_although_config_is_renamed() {
    let servers = deployment(4, "deployment-replicas 3\nrename-command CONFIG \"\"");
    let said = scale(&at(servers[0].port), "2", &["--only-in"]).assert_code(0).text();
    assert!(said.contains(&format!("without data: {}.", at(servers[3].port))), "{said}");
    assert!(said.contains("cannot save the numbers"), "{said}");
}

#[test]
fn a_witness_is_not_named_as_removable_and_its_loss_is_critical() {
    let mut servers = replica_set(3);
    let ports = Vec::from_iter(servers.iter().map(|server| server.port));
    let balancer = Relay::round_robin(&ports).expect("a relay");
    let said = scale(&at(balancer.port), "1", &[]).assert_code(0).text();
    assert!(said.contains("Servers without data: none."), "{said}");
    assert!(said.contains("Witnesses without data, which must keep running: 127.0.0.1:"), "{said}");

    servers[2].process.kill();
    let risk = until("a risk about the witness", || {
        let doctor = Outcome::of(&mut holdfast_command(&["doctor", "--json", &at(ports[0])]));
        let report: serde_json::Value = serde_json::from_str(&doctor.stdout).expect("JSON");
        let mut risks = report["risks"].as_array()?.iter();
        risks.find(|risk| risk["message"].as_str().unwrap().starts_with("Witness")).cloned()
    });
    assert_eq!(risk["severity"], "critical", "{risk}");
}
