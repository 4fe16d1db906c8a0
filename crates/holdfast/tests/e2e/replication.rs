//! Replication between Holdfast processes.

use crate::support::replication::{count, replica_of, replicate_from};
use testkit::client::show;
use testkit::{Server, wait_until};

#[test]
fn monitor_on_a_replica_shows_replicated_commands() {
    let (primary, replica) = (Server::with(&["--repl-diskless-sync-delay", "0"]), Server::start());
    replicate_from(&replica, primary.port);
    let (mut monitor, mut client) = (replica.client(), primary.client());
    assert_eq!(
        [monitor.line("MONITOR"), client.line("SELECT 3"), client.line("SET a 1")],
        ["+OK"; 3]
    );
    let line = std::iter::repeat_with(|| show(&monitor.read())).find(|line| line.contains("SET"));
    let expected = format!(r#"[3 127.0.0.1:{}] "SET" "a" "1""#, primary.port);
    assert!(line.as_ref().is_some_and(|line| line.ends_with(&expected)), "{line:?}");
}

#[test]
fn the_replication_link_uses_the_configured_source_address() {
    let primary = Server::with(&["--bind", "0.0.0.0", "--protected-mode", "no"]);
    let replica = replica_of(&primary, &["--bind-source-addr", "127.0.0.2", "--repl-timeout", "5"]);
    primary.client().wait_for_info_text("slave0", "ip=127.0.0.2,");
    let log = replica.dir.log();
    assert!(log.contains("repl-timeout (5) is not larger than repl-ping-replica-period (10)"));
}

#[test]
fn a_scheduled_save_waits_for_the_data() {
    let primary = Server::with(&["--enable-debug-command", "yes"]);
    primary.client().line("DEBUG POPULATE 200000");
    let slow = ["--enable-debug-command", "yes", "--rdb-key-save-delay", "1000"];
    let replica = Server::with(&slow);
    let mut client = replica.client();
    client.line("DEBUG POPULATE 10000 own");
    let follow = format!("REPLICAOF 127.0.0.1 {}", primary.port);
    client.lines(&["BGSAVE", "BGSAVE SCHEDULE", &follow]);
    client.repeat_until("DBSIZE", ":200000");
    client.line("CONFIG SET rdb-key-save-delay 0");
    client.wait_for_info("rdb_bgsave_in_progress", "0");
    let log = replica.dir.log();
    let load = log.find("Loading DB in memory").expect("it was loaded");
    let done = log[load..].find("Finished with success").expect("it was loaded") + load;
    assert!(!log[load..done].contains("saving started"), "{log}");
}

/// Whether a server sends small output to a peer at once.
fn sends_at_once(server: &mut Server, peer: u16) -> Option<bool> {
    let id = server.process.id();
    let pid = rustix::process::Pid::from_raw(id as i32)?;
    let process = rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty());
    let process = process.expect("a process");
    let files = std::fs::read_dir(format!("/proc/{id}/fd")).expect("its files");
    let numbers = files.flatten().filter_map(|file| file.file_name().to_str()?.parse().ok());
    numbers.into_iter().find_map(|number| {
        let flags = rustix::process::PidfdGetfdFlags::empty();
        let file = rustix::process::pidfd_getfd(&process, number, flags).ok()?;
        let address = rustix::net::getpeername(&file).ok()??;
        let address = std::net::SocketAddr::try_from(address).ok()?;
        (address.port() == peer).then_some(())?;
        rustix::net::sockopt::tcp_nodelay(&file).ok()
    })
}

#[test]
fn repl_disable_tcp_nodelay_is_applied() {
    let mut primary = Server::start();
    for (setting, at_once) in [("no", true), ("yes", false)] {
        let set = format!("CONFIG SET repl-disable-tcp-nodelay {setting}");
        assert_eq!(primary.client().line(&set), "+OK");
        let mut replica = primary.client();
        let port = replica.stream.local_addr().expect("an address").port();
        assert_eq!(replica.line("PING"), "+PONG");
        assert_eq!(sends_at_once(&mut primary, port), Some(true), "a client");
        replica.send(b"PSYNC ? -1\r\n");
        wait_until("it is a replica", || count(&primary, "connected_slaves") == 1);
        assert_eq!(sends_at_once(&mut primary, port), Some(at_once), "{setting}");
        drop(replica);
        wait_until("it is gone", || count(&primary, "connected_slaves") == 0);
    }
}

#[test]
fn a_replica_configured_to_panic_on_errors_exits() {
    let primary = Server::with(&["--save", "", "--enable-debug-command", "yes"]);
    let mut client = primary.client();
    for (behavior, ends) in [("ignore", false), ("panic-on-replicas", true), ("panic", true)] {
        let mut replica = Server::with(&["--save", "", "--propagation-error-behavior", behavior]);
        replicate_from(&replica, primary.port);
        assert_eq!(client.line("DEBUG REPLICATE ALL NOSUCH"), "+OK");
        assert_eq!(client.line("SET k 1"), "+OK");
        if ends {
            assert!(!replica.process.wait().success());
            let said = "This replica panicked sending an error to its master";
            assert!(replica.dir.log().contains(said), "{behavior}");
        } else {
            wait_until("it goes on", || replica.client().line("GET k") == "1");
        }
    }
}

#[test]
fn the_log_says_when_too_few_replicas_stop_writes() {
    let mut primary = Server::with(&["--min-replicas-to-write", "1"]);
    assert!(primary.client().line("SET a 1").starts_with("-NOREPLICAS"));
    primary.process.wait_for_log("# Rejecting writes with NOREPLICAS: 0").expect("a warning");
    let _replica = replica_of(&primary, &[]);
    primary.process.wait_for_log("no longer rejects writes").expect("a notice");
    assert_eq!(primary.client().line("SET a 1"), "+OK");
    assert_eq!(primary.dir.log().matches("NOREPLICAS").count(), 1);
}
