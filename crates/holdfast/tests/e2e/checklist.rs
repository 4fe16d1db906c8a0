//! `holdfast doctor` finds the items of the checklist, and its commands end them.

use crate::support::backup::follow;
use crate::support::cluster::Up;
use crate::support::dashboard::{column, doctor};
use serde_json::Value;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::{
    Outcome, Program, Server, ServerOptions, TestDir, holdfast, ports, until, wait_until,
};

fn risks(port: u16) -> Value {
    doctor(port, &[]).1["risks"].take()
}

/// Waits for a risk, and runs the command with which its remedy ends.
fn apply_remedy(port: u16, check: &str, program: &str) {
    let remedy = until(check, || {
        let risks = risks(port);
        let risk = risks.as_array()?.iter().find(|risk| risk["check"] == check)?;
        risk["remedy"].as_str().map(String::from)
    });
    let command = &remedy[remedy.rfind(program).expect(&remedy)..];
    let bin = Path::new(holdfast()).parent().expect("a directory").to_owned();
    let path = format!("{}:/usr/bin:/bin", bin.display());
    let outcome = Outcome::of(Command::new("sh").args(["-c", command]).env("PATH", path));
    assert!(outcome.code == Some(0) && !outcome.text().contains("ERR"), "{command}: {outcome:?}");
}

#[test]
fn each_risk_of_a_weak_deployment_ends_with_its_remedy() {
    let port = ports::reserve_range(10);
    let hosts = [1, 2, 3].map(|last| (Ipv4Addr::new(127, 0, 0, last), port + u16::from(last) - 1));
    let peers = hosts.map(|(ip, port)| format!("{ip}:{port}")).join(" ");
    let servers = hosts.map(|(ip, port)| {
        let text = format!(
            "deployment-name shop\ndeployment-peers {peers}\nproxy-port {}\nappendonly no\n\
             lossless-auto-takeover no\nmaxmemory 0\nmaxmemory-clients 0\nmin-replicas-to-write 0\n\
             min-replicas-max-lag 0\nreplica-announce-ip {ip}",
            port + 500
        );
        ServerOptions::new(Program::Holdfast).bind(ip).port(port).config(&text).start()
    });
    for server in &servers {
        // A server closes its connections when it gets its role.
        let is_ready = |info: String| info.contains("deployment_ready:1");
        wait_until("a member", || server.query("INFO deployment").is_ok_and(is_ready));
    }
    servers[0].client().ok("CONFIG SET availability-zone a");
    let expected = "durability durability memory-limit memory-limit copies zone password \
                    application-user metrics backup";
    wait_until(expected, || column(&risks(port), "check").join(" ") == expected);

    for check in ["durability", "memory-limit", "memory-limit", "copies", "application-user"] {
        apply_remedy(port, check, "holdfast cli");
    }
    for server in &servers {
        let line = format!("CONFIG SET availability-zone a metrics-port {}", ports::reserve());
        server.query(&line).expect("a change");
    }
    let dir = TestDir::new();
    let _follower = follow(port, &dir, &[]);
    wait_until("one risk is left", || column(&risks(port), "check") == ["password"]);
}

#[test]
fn asynchronous_replication_is_a_risk() {
    let up = Up::start();
    apply_remedy(up.port, "asynchronous", "holdfast lossless");
    assert!(!column(&risks(up.port), "check").contains(&"asynchronous"));
}

#[test]
fn files_that_were_set_aside_are_a_risk_until_they_are_deleted() {
    let server = Server::with(&["--appendonly", "yes"]);
    let dir = PathBuf::from(server.client().line("CONFIG GET dir")[5..].trim_end_matches(']'));
    let names = [
        "dump-kept-17.rdb",
        "dump-discarded-1.rdb",
        "settings-1.conf.damaged",
        "appendonlydir/it's.aof.damaged-17",
    ];
    for name in names.iter().chain(&["dump-6380.rdb"]) {
        fs::write(dir.join(name), "").expect("a file");
    }
    server.client().wait_for_text("INFO persistence", "set_aside_file3:");
    apply_remedy(server.port, "set-aside-files", "rm '");
    assert!(
        names.iter().all(|name| !dir.join(name).exists()) && dir.join("dump-6380.rdb").exists()
    );
    wait_until("the risk ends", || {
        !column(&risks(server.port), "check").contains(&"set-aside-files")
    });
}
