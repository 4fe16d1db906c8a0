//! CONFIG SET and ACL on a proxy port, which apply to the whole deployment.

use super::lost_majority::{expect_tool, recover};
use rustix::process::Signal;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use testkit::client::{Client, request};
use testkit::connection::Connection;
use testkit::deployment::{Deployment, PASSWORD, TWO_SHARDS, connect, expect, peers, query, tool};
use testkit::{Certificates, Outcome, Server, until, wait_until};

/// A slow host is not replaced in the middle of a test.
const PATIENT: &str = "lossless-lease 3000";
/// The result of `holdfast lossless trust`.
pub(super) const TRUSTS: &str = "trusts its users";
const NEEDS_CODE: &str = "TRUST needs proof";

/// Whether a user can read with this password.
pub(super) fn can_read(port: u16, login: &str) -> bool {
    let replies = Connection::open(port)
        .and_then(|mut connection| connection.pipeline(&[&format!("AUTH {login}"), "DBSIZE"]));
    replies.is_ok_and(|replies| matches!(replies[..], [_, wire::value::Value::Integer(_)]))
}

#[track_caller]
fn expect_error(port: u16, line: &str, text: &str) {
    let has_text = |error: anyhow::Error| error.to_string().contains(text);
    wait_until(&format!("'{text}' for {line}"), || {
        let reply = query(port, line);
        assert!(reply.is_err(), "{line}: {reply:?}");
        reply.is_err_and(has_text)
    });
}

/// Runs `holdfast lossless trust` as this user, and returns its output.
pub(super) fn trust(port: u16, [user, password]: [&str; 2]) -> String {
    let mut command = tool(&["lossless", "trust", "--user", user, &format!("127.0.0.1:{port}")]);
    let outcome = Outcome::of(command.env("REDISCLI_AUTH", password));
    assert_eq!(outcome.code == Some(0), outcome.stderr.is_empty(), "{}", outcome.text());
    outcome.text()
}

fn doctor(port: u16) -> String {
    let outcome = Outcome::of(&mut tool(&["doctor", &format!("127.0.0.1:{port}")]));
    outcome.stdout.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn stop_all(set: &mut Deployment) {
    set.servers.iter().for_each(|server| server.process.signal(Signal::TERM));
    for server in &mut set.servers {
        server.process.wait();
    }
}

#[track_caller]
fn expect_everywhere(set: &Deployment, line: &str, text: &str) {
    set.servers.iter().for_each(|server| expect(server.port, line, text));
}

/// Suspends a replica, and lists a new server in its place. Returns the replica.
fn replace_suspended_replica(set: &mut Deployment) -> Server {
    let index = set.with_role("replica")[0];
    let next = set.servers.last().expect("a server").port + 1;
    set.servers.push(set.options(next, "").start());
    let removed = set.servers.remove(index);
    removed.process.signal(Signal::STOP);
    update_peers(set);
    set.settle();
    removed
}

/// Kills these servers together, takes them off the list of peers, and returns them.
fn remove_servers(set: &mut Deployment, indexes: &[usize]) -> Vec<Server> {
    set.kill(indexes);
    let ports = Vec::from_iter(indexes.iter().map(|index| set.servers[*index].port));
    let removed = Vec::from_iter(set.servers.extract_if(.., |server| ports.contains(&server.port)));
    update_peers(set);
    removed
}

fn update_peers(set: &Deployment) {
    let address = |server: &Server| format!("127.0.0.1:{}", server.port);
    let peers = Vec::from_iter(set.servers.iter().map(address));
    set.configure(&["deployment-peers", &peers.join(" ")]);
}

/// Has the servers authenticate with the password `new`. The old one remains valid.
fn add_new_password(set: &Deployment) {
    expect(set.proxy(0), "ACL SETUSER default >new", "OK");
    set.configure(&["masterauth", "new"]);
    expect_everywhere(set, "CONFIG REWRITE", "OK");
}

#[test]
fn settings_outlast_a_failover_a_restart_of_all_and_a_replaced_server() {
    let mut set = Deployment::start(3, "user old on >pw +@all");
    let default_limit = query(set.first, "CONFIG GET maxmemory").unwrap();
    expect(set.proxy(0), "CONFIG SET notify-keyspace-events KEA maxmemory 1gb", "OK");
    expect(set.proxy(1), "ACL SETUSER app on >hidden ~* +@read", "OK");
    expect(set.proxy(2), "ACL DELUSER old", "");
    expect(set.proxy(0), "ACL SAVE", "OK");
    let check = |set: &Deployment| {
        set.settle();
        for server in &set.servers {
            expect(server.port, "CONFIG GET maxmemory", "1073741824");
            wait_until("the new user works", || can_read(server.port, "app hidden"));
            assert!(!can_read(server.port, "old pw"));
        }
    };
    let old = set.primary();
    set.servers[old].process.kill();
    expect(set.proxy(old + 1), "CONFIG GET notify-keyspace-events", "AKE");
    set.replace(&[old]);
    check(&set);
    stop_all(&mut set);
    set.servers.iter_mut().for_each(Server::restart);
    check(&set);

    let events = query(set.first, "EVENTLOG GET 100").unwrap();
    assert!(
        events.contains("settings-changed") && events.contains("user app action set"),
        "{events}"
    );
    let file = fs::read_to_string(set.servers[0].dir.file(&format!("settings-{}.conf", set.first)));
    assert!(!(events + &file.unwrap() + &set.servers[0].dir.log()).contains("hidden"));
    expect(set.proxy(0), "DEPLOYMENT SETTINGS LIST", "directive maxmemory value 1073741824");
    expect(set.proxy(0), "DEPLOYMENT SETTINGS DROP ALL", "");
    expect_everywhere(&set, "CONFIG GET maxmemory", &default_limit);
    expect_everywhere(&set, "ACL USERS", "default old");
}

#[test]
fn a_server_that_was_away_never_accepts_a_revoked_password() {
    let mut set = Deployment::start(3, "user app on >first &* +@all");
    let away = set.with_role("replica")[0];
    let (port, others) = (set.servers[away].port, [(away + 1) % 3, (away + 2) % 3]);
    assert!(can_read(port, "app first"));
    set.servers[away].process.kill();
    expect(set.proxy(others[0]), "ACL SETUSER app resetpass >second", "OK");
    expect_error(set.proxy(others[0]), "ACL SETUSER default >more -get", "does not answer");

    set.signal(&others, Signal::STOP);
    set.servers[away].respawn().unwrap();
    expect(port, "INFO deployment", "deployment_ready:0");
    let mut early = Connection::open(port).unwrap();
    early.send(&["AUTH app first", "DBSIZE", "SUBSCRIBE news"]).unwrap();
    let replies = [(); 3].map(|()| testkit::client::show(&early.reply().unwrap()));
    assert!(replies[1].starts_with('-') && replies[2].contains("cannot verify"), "{replies:?}");
    set.signal(&others, Signal::CONT);
    wait_until("the new password works", || {
        assert!(!can_read(port, "app first"));
        can_read(port, "app second")
    });
    assert!(early.ask("PING").is_err(), "the session with the revoked password has ended");
}

#[test]
fn a_deleted_user_cannot_administer_a_server_that_does_not_know_of_the_deletion() {
    for loses_directory in [false, true] {
        let mut set = Deployment::start(3, "user app on >pw ~* +@all");
        let away = set.with_role("replica")[0];
        let (port, others) = (set.servers[away].port, [(away + 1) % 3, (away + 2) % 3]);
        set.servers[away].process.kill();
        expect(set.proxy(others[0]), "ACL DELUSER app", "");
        set.signal(&others, Signal::STOP);
        if loses_directory {
            set.servers[away] = set.options(port, "").start();
        } else {
            set.servers[away].respawn().unwrap();
        }
        expect(port, "INFO deployment", "does not answer");
        let mut app = Connection::open(port).unwrap();
        app.show("AUTH app pw").unwrap();
        for line in [
            "CONFIG GET requirepass",
            "CONFIG SET requirepass mine",
            "ACL SETUSER heir on nopass +@all",
            "REPLICAOF 127.0.0.1 1",
            "LOSSLESS RECOVER 1.0000000000000001 KEEP",
            "LOSSLESS TAKEOVER FORCE",
            "LOSSLESS FORGET",
            "SHUTDOWN NOSAVE",
        ] {
            assert!(app.show(line).unwrap().contains("cannot verify"), "{line}");
        }
        assert!(app.show("DEPLOYMENT SETTINGS TRUST").unwrap().contains(NEEDS_CODE));
        assert!(app.show("SHUTDOWN SAVE").unwrap().contains("cannot verify"));
        set.signal(&others, Signal::CONT);
    }
}

#[test]
fn empty_replacements_do_not_confirm_the_users_of_a_survivor() {
    let mut set = Deployment::start(3, "user app on >pw ~* +@all");
    let away = set.with_role("replica")[0];
    let (port, others) = (set.servers[away].port, [(away + 1) % 3, (away + 2) % 3]);
    set.servers[away].process.kill();
    expect(set.proxy(others[0]), "ACL DELUSER app", "");
    set.signal(&others, Signal::STOP);
    for index in others {
        set.servers[index].process.kill();
    }
    set.servers[away].respawn().unwrap();
    for index in others {
        set.replace(&[index]);
    }
    wait_until("they have joined", || set.with_role("spare").len() == 2);
    // Each attempt makes the server poll its peers.
    for _ in 0..100 {
        let mut app = Client::connect(port);
        app.ok("AUTH app pw");
        assert!(app.line("CONFIG GET requirepass").contains("cannot verify"));
    }
}

#[test]
fn a_deleted_user_cannot_announce_that_the_users_are_current() {
    let mut set = Deployment::start(3, "user app on >pw ~* +@all");
    let away = set.with_role("replica")[0];
    let (port, others) = (set.servers[away].port, [(away + 1) % 3, (away + 2) % 3]);
    // An earlier run of the server has the settings that the next run starts with.
    let report = connect(port).line("DEPLOYMENT REPORT");
    set.servers[away].process.kill();
    expect(set.proxy(others[0]), "ACL DELUSER app", "");
    set.signal(&others, Signal::STOP);
    set.servers[away].respawn().unwrap();
    expect(port, "INFO deployment", "does not answer");
    let mut app = Client::connect(port);
    app.ok("AUTH app pw");
    app.call(&["DEPLOYMENT", "REPORT", &report, "ok", "", "", "0", "1000000000"]);
    assert!(app.line("CONFIG GET requirepass").contains("cannot verify"));
    set.signal(&others, Signal::CONT);
}

#[test]
fn a_removed_server_that_returns_does_not_accept_the_servers_former_password() {
    let mut set = Deployment::start(3, &format!("repl-timeout 600\n{PATIENT}"));
    expect(set.proxy(0), "SET card 4111", "OK");
    let primary = set.servers[set.primary()].port;
    let mut removed = replace_suspended_replica(&mut set);
    add_new_password(&set);

    // Its replication link could still deliver the writes that follow the revocation.
    expect(primary, "DEPLOYMENT REPORT", "has_silent_replica:true");
    expect_error(set.proxy(0), "CONFIG SET requirepass new", "If you have removed a server");
    removed.process.kill();
    connect(set.proxy(0)).repeat_until("CONFIG SET requirepass new", "+OK");

    removed.respawn().unwrap();
    wait_until("its peers have rejected it", || {
        query(removed.port, "GET card").is_err_and(|why| why.to_string().contains("a peer rejects"))
    });
    let mut client = connect(removed.port);
    assert!(client.line("DEPLOYMENT SETTINGS TRUST").contains(NEEDS_CODE));
    for line in ["KEYS *", "CONFIG SET masterauth new"] {
        assert!(client.line(line).contains("cannot verify"), "{line}");
    }
    assert!(trust(removed.port, ["default", PASSWORD]).contains(TRUSTS));
    client.ok("CONFIG SET masterauth new");
    wait_until("it has the new password", || can_read(removed.port, "new"));
    assert!(!can_read(removed.port, PASSWORD));
    assert!(client.try_read().is_none(), "the session with the revoked password has ended");
}

#[test]
fn a_removed_server_without_peers_does_not_accept_the_former_password() {
    let mut set = Deployment::start(3, PATIENT);
    expect(set.proxy(0), "CONFIG SET deployment-protected-mode yes", "OK");
    expect(set.proxy(0), "SET card 4111", "OK");
    let mut removed = replace_suspended_replica(&mut set);
    removed.process.kill();
    add_new_password(&set);
    connect(set.proxy(0)).repeat_until("CONFIG SET requirepass new", "+OK");
    set.servers.iter_mut().for_each(|server| server.process.kill());
    removed.respawn().unwrap();
    expect(removed.port, "INFO keyspace", "db0:keys=1");

    // Behind a proxy on the server's host, a remote client has the same address as this one.
    let mut client = connect(removed.port);
    for code in ["", "0", "00000000000000000000000000000000"] {
        let reply = client.line(format!("DEPLOYMENT SETTINGS TRUST {code}").trim_end());
        assert!(reply.contains(NEEDS_CODE), "{reply}");
    }
    for line in [
        "GET card",
        "PSYNC ? -1",
        "CONFIG SET deployment-protected-mode no",
        "CONFIG SET masterauth new",
        "CONFIG REWRITE",
        "LOSSLESS RECOVER 1.0000000000000001 KEEP",
        "SHUTDOWN NOSAVE",
    ] {
        assert!(client.line(line).contains("cannot verify"), "{line}");
    }
    // The server cannot tell this from a lost majority, so an operator on its host can overrule it.
    fs::remove_file(removed.dir.file(&format!("trust-{}.code", removed.port))).unwrap();
    assert!(trust(removed.port, ["default", PASSWORD]).contains(TRUSTS));
    assert!(client.line("GET card").starts_with("-MASTERDOWN"));
    assert_eq!(client.line("CONFIG SET deployment-stale-reads yes"), "+OK");
    assert_eq!(client.line("GET card"), "4111");
}

#[test]
fn a_code_is_valid_once_and_the_last_server_can_be_stopped() {
    let mut set = Deployment::start(3, "");
    let port = set.first;
    let path = set.servers[0].dir.file(&format!("trust-{port}.code"));
    let read = || fs::read_to_string(&path).ok()?.lines().next_back().map(String::from);
    let code = until("the code is written in advance", read);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let (line, login) = (format!("DEPLOYMENT SETTINGS TRUST {code}"), ["default", PASSWORD]);
    wait_until("it has nothing to do", || trust(port, login).contains("Nothing was changed"));
    assert!(trust(set.proxy(0), login).contains("client port"));
    let standalone = Server::with(&["--requirepass", PASSWORD]);
    assert!(trust(standalone.port, login).contains("in no deployment"));

    let lose_majority = |set: &mut Deployment| {
        set.kill_all_but(&[0]);
        wait_until("the user is in doubt", || query(port, "CONFIG GET dir").is_err());
    };
    lose_majority(&mut set);
    connect(port).ok(&line);
    set.servers[0].dir.wait_for_log("accepts its users without a majority");
    set.servers[1..].iter_mut().for_each(Server::restart);
    expect(port, "DEPLOYMENT SETTINGS TRUST", "VERIFIED");
    lose_majority(&mut set);
    let mut client = connect(port);
    assert!(client.line(&line).contains(NEEDS_CODE));
    assert!(trust(set.proxy(0), login).contains("client port"));
    wait_until("the directory exists", || {
        fs::remove_file(&path).is_err() && fs::create_dir(&path).is_ok()
    });
    assert!(trust(port, login).contains("Cannot read"));
    client.send(&request(&["SHUTDOWN"]));
    assert!(set.servers[0].process.wait().success());
}

#[test]
fn two_removed_servers_that_return_together_do_not_accept_the_former_password() {
    let mut set = Deployment::start(3, PATIENT);
    expect(set.proxy(0), "SET card 4111", "OK");
    let mut removed = [(); 2].map(|()| {
        let mut removed = replace_suspended_replica(&mut set);
        removed.process.kill();
        removed
    });
    add_new_password(&set);
    connect(set.proxy(0)).repeat_until("CONFIG SET requirepass new", "+OK");
    // The first one lists the second, and so has a majority of its peers.
    for server in &mut removed {
        server.respawn().unwrap();
    }
    let port = removed[0].port;
    expect(port, "INFO deployment", &format!("port={}", removed[1].port));
    let present = set.servers[0].port;
    expect(port, "INFO deployment", &format!("deployment_rejected_by:127.0.0.1:{present}"));
    wait_until("doctor has a remedy", || {
        let report = doctor(port);
        report.contains("Do not recover them") && !report.contains("lossless recover")
    });
    let mut operator = connect(port);
    assert!(operator.line("CONFIG GET port").contains("a peer rejects"));
    assert!(trust(port, ["default", PASSWORD]).contains(TRUSTS));
    assert_eq!(operator.line("CONFIG GET port"), format!("[port {port}]"));
}

/// The shard had no server that could replace its witnesses, so they are still its current ones.
#[test]
fn a_shard_that_was_given_up_and_its_replaced_witnesses_do_not_verify_their_users() {
    const WITNESSES: usize = 3;
    let mut cluster = Deployment::declare(9, super::lost_majority::CLUSTER);
    for index in 0..9 {
        cluster.add(if index < WITNESSES { "deployment-witness-only yes" } else { "" });
    }
    cluster.settle();
    let replica = cluster.with_role("replica")[0];
    let port = cluster.servers[replica].port;
    let role = query(port, "ROLE").unwrap();
    let is_primary = |server: &Server| role.contains(&format!(":{} ", server.port));
    let primary = cluster.servers.iter().position(is_primary).expect(&role);
    let mut removed = remove_servers(&mut cluster, &[replica, primary]);
    expect_tool(&cluster, "cluster fix --yes --fix-with-unreachable-masters", 0, "Covering slot");
    expect(cluster.servers[1].port, "CLUSTER INFO", "cluster_state:ok");
    for _ in 1..WITNESSES {
        removed.extend(remove_servers(&mut cluster, &[0]));
        let former = format!("127.0.0.1:{}", removed.last().unwrap().port);
        for index in cluster.with_role("primary") {
            wait_until("the witness has been replaced", || {
                let report = query(cluster.servers[index].port, "DEPLOYMENT REPORT");
                let is_done = |text: String| {
                    !text.contains(&former) && text.contains("is_changing_witnesses:false")
                };
                report.is_ok_and(is_done)
            });
        }
    }
    cluster.kill_all_but(&[]);

    for server in &mut removed {
        server.respawn().unwrap();
    }
    wait_until("the shard's witnesses have answered", || {
        query(port, "DEPLOYMENT REPORT").is_ok_and(|text| !text.contains("current_witnesses:\n"))
    });
    for server in &removed {
        expect_error(server.port, "CONFIG GET requirepass", "cannot verify");
    }
}

#[test]
fn servers_that_were_given_up_are_superseded_although_the_password_has_changed() {
    let mut set = Deployment::start(3, "");
    expect(set.proxy(0), "SET card 4111", "OK");
    let survivor = set.with_role("replica")[0];
    let lost = set.kill_all_but(&[survivor]);
    recover(&set, "", survivor, "is served by");
    expect(set.servers[survivor].port, "CONFIG SET requirepass new", "OK");
    for index in &lost {
        set.servers[*index].respawn().unwrap();
    }
    for index in lost {
        let port = set.servers[index].port;
        expect(port, "INFO replication", "lossless_superseded:recovery");
        assert!(query(port, "SET card 0").is_err());
        let report = doctor(port);
        assert!(
            report.contains("Do not recover") && !report.contains("--witnesses-lost"),
            "{report}"
        );
    }
}

#[test]
fn a_peer_with_a_mistyped_password_does_not_stop_the_others() {
    let mut set = Deployment::start(3, PATIENT);
    let (primary, wrong) = (set.primary(), set.with_role("replica")[0]);
    let port = set.servers[primary].port;
    set.stop(&[wrong]);
    let path = set.servers[wrong].config_file();
    let typo = format!("\nmasterauth {PASSWORD}\nrequirepass typo\n");
    fs::write(&path, fs::read_to_string(&path).unwrap() + &typo).unwrap();
    set.servers[wrong].respawn().unwrap();
    expect(port, "INFO deployment", "rejects this server's credentials");
    // A revocation takes longer than the primary trusts its users without a comparison.
    expect(set.proxy(primary), "ACL SETUSER app on >pw", "OK");
    expect(set.proxy(primary), "ACL DELUSER app", "");
    expect(port, "SET a 1", "OK");
}

#[test]
fn a_recovery_by_another_user_needs_access_to_the_servers_host() {
    let mut set = Deployment::start(3, "user operator on >pw ~* +@all");
    let survivor = set.with_role("replica")[0];
    let (port, lost) = (set.servers[survivor].port, [(survivor + 1) % 3, (survivor + 2) % 3]);
    set.signal(&lost, Signal::STOP);
    for index in lost {
        set.servers[index].process.kill();
    }
    expect(port, "INFO", "No majority of the witnesses");
    wait_until("the user is in doubt", || !can_read(port, "operator pw"));
    let recover = || {
        let line =
            format!("lossless recover --witnesses-lost --yes --user operator 127.0.0.1:{port}");
        Outcome::of(tool(&Vec::from_iter(line.split(' '))).env("REDISCLI_AUTH", "pw")).text()
    };
    let refusal = recover();
    assert!(
        refusal.contains("Nothing was changed") && refusal.contains("lossless trust"),
        "{refusal}"
    );
    assert!(!can_read(port, "operator pw"));
    assert!(trust(port, ["operator", "pw"]).contains(TRUSTS));
    let output = recover();
    assert!(output.contains("is served by"), "{output}");
}

#[test]
fn a_change_without_a_majority_is_refused_and_changes_nothing() {
    let mut set = Deployment::start(3, "maxmemory 0");
    let primary = set.primary();
    let mut client = connect(set.servers[primary].port);
    client.ok("DEPLOYMENT PROXIED");
    (1..3).for_each(|step| set.servers[(primary + step) % 3].process.kill());
    let reply = client.line("CONFIG SET maxmemory 1gb");
    assert!(reply.contains("nothing has changed: no majority"), "{reply}");
    assert!(client.line("CONFIG GET maxmemory").contains("maxmemory 0"));
}

#[test]
fn local_directives_and_lockouts_are_refused_with_the_reason() {
    let set = Deployment::start(3, PATIENT);
    for (line, reason) in [
        ("CONFIG SET maxmemory 1gb masterauth other", "applies to one server"),
        ("CONFIG SET port 1", "an address or a path"),
        ("CONFIG SET maxmemory many", "argument must be a memory value"),
        ("CONFIG SET requirepass other", "would be locked out"),
        ("CONFIG SET maxclients 2", "maxclients of at least"),
        ("ACL SETUSER default off", "would be locked out"),
        ("ACL SETUSER default -psync", "would be locked out"),
        ("ACL SETUSER app +nonsense", "Unknown command or category"),
        ("ACL DELUSER default", "cannot be removed"),
        ("ACL LOAD", "file of one server"),
    ] {
        expect_error(set.proxy(0), line, reason);
    }
    let replies = connect(set.proxy(0)).lines(&["MULTI", "CONFIG SET maxmemory 1gb", "EXEC"]);
    assert!(replies[2].contains("inside a transaction"), "{replies:?}");
    expect_everywhere(&set, "INFO deployment", "deployment_settings:0");

    // A server that would restart with the old password still needs it.
    expect(set.proxy(0), "ACL SETUSER peer on >own +deployment +ping +psync +replconf", "OK");
    set.configure(&["masteruser", "peer", "masterauth", "own"]);
    expect_error(set.proxy(0), "CONFIG SET requirepass other", "would be locked out");
    expect_everywhere(&set, "CONFIG REWRITE", "OK");
    let mut admin = connect(set.proxy(0));
    admin.repeat_until("CONFIG SET requirepass other", "+OK");
    for server in &set.servers {
        wait_until("the new password works", || can_read(server.port, "other"));
        assert!(!can_read(server.port, PASSWORD));
    }
}

#[test]
fn a_changed_file_wins_and_doctor_names_the_servers_that_differ() {
    let mut set = Deployment::start(3, "maxmemory 1gb");
    expect(set.proxy(0), "CONFIG SET maxmemory 2gb timeout 900", "OK");
    expect_everywhere(&set, "CONFIG GET timeout", "900");
    assert!(!doctor(set.first).contains("setting"));
    let [edited, local] = set.with_role("replica")[..] else { panic!("two replicas") };
    expect(set.servers[local].port, "CONFIG SET timeout 800", "OK");
    expect(set.servers[edited].port, "CONFIG REWRITE", "OK");
    set.servers[edited].process.signal(Signal::TERM);
    set.servers[edited].process.wait();
    let path = set.servers[edited].config_file();
    let text = fs::read_to_string(&path).unwrap();
    assert!(!text.contains("timeout 900"), "{text}");
    fs::write(&path, text + "\nmaxmemory 3gb\n").unwrap();
    set.servers[edited].restart();
    set.settle();
    let port = set.servers[edited].port;
    expect(port, "CONFIG GET maxmemory timeout", "maxmemory 3221225472 timeout 900");
    expect(port, "DEPLOYMENT SETTINGS LIST", "value 2147483648 source file");
    let report = doctor(set.first);
    for (index, name) in [(edited, "maxmemory"), (local, "timeout")] {
        let port = set.servers[index].port;
        let text = format!("{port} does not follow the deployment's setting of: directive {name}.");
        assert!(report.contains(&text), "{report}");
    }
    expect(set.proxy(0), "CONFIG SET maxmemory 2gb timeout 900", "OK");
    expect_everywhere(&set, "CONFIG GET maxmemory timeout", "maxmemory 2147483648 timeout 900");
}

#[test]
fn a_damaged_settings_file_is_replaced_from_the_other_servers() {
    let mut set = Deployment::start(3, "user old on >pw +@all");
    expect(set.proxy(0), "ACL DELUSER old", "");
    let index = set.with_role("replica")[0];
    let server = &mut set.servers[index];
    let path = server.dir.file(&format!("settings-{}.conf", server.port));
    let text = until("it is saved", || {
        fs::read_to_string(&path).ok().filter(|text| text.contains("=old"))
    });
    server.process.kill();
    fs::write(&path, text.replace("=old", "=odd")).unwrap();
    server.restart();
    server.dir.wait_for_log("its checksum is wrong");
    assert!(!can_read(server.port, "old pw"));
    expect(server.port, "DEPLOYMENT SETTINGS LIST", "user old");
}

#[test]
fn a_cluster_gives_its_settings_and_scripts_to_a_new_shard() {
    let mut cluster = Deployment::start(4, TWO_SHARDS);
    expect(cluster.proxy(0), "ACL SETUSER app on >pw ~* +@all", "OK");
    expect(cluster.proxy(3), "CONFIG SET maxmemory-policy allkeys-lru", "OK");
    let name = until("it is loaded", || query(cluster.proxy(1), "SCRIPT LOAD return(7)").ok());
    (0..2).for_each(|_| cluster.add(""));
    cluster.configure(&["deployment-peers", &peers(cluster.first, 6), "deployment-shards", "3"]);
    expect(cluster.first, "CLUSTER INFO", "cluster_size:3");
    cluster.settle();
    expect_everywhere(&cluster, "CONFIG GET maxmemory-policy", "allkeys-lru");
    expect_everywhere(&cluster, &format!("SCRIPT EXISTS {name}"), ":1");
    expect_everywhere(&cluster, "INFO deployment", "deployment_hash_seed:shared");
    wait_until("the user works", || can_read(cluster.proxy(5), "app pw"));
    expect(cluster.proxy(4), "ACL DELUSER app", "");
    assert!((0..6).all(|index| !can_read(cluster.proxy(index), "app pw")));
}

#[test]
fn with_tls_a_client_has_the_user_of_its_certificate_and_not_that_of_the_proxy() {
    let users =
        "user node on ~* +@all -flushall\ntls-auth-clients-user CN\ntls-auth-clients optional";
    let mut set = Deployment::declare(3, &format!("{users}\n{PATIENT}"));
    for port in set.first..set.first + 3 {
        set.servers.push(set.options(port, "").tls().start());
    }
    set.settle();
    let port = set.proxy(set.with_role("replica")[0]);
    let mut named = Connection::open_tls(port, &Certificates::shared()).unwrap();
    assert_eq!(named.show("ACL WHOAMI").unwrap(), "node");
    assert!(named.show("FLUSHALL").unwrap().starts_with("-NOPERM"));
    assert_eq!(named.show("CONFIG SET maxmemory 1gb").unwrap(), "+OK");
    expect_everywhere(&set, "CONFIG GET maxmemory", "1073741824");
    assert_eq!(named.show("READONLY").unwrap(), "+OK");
    wait_until("a replica gets a read", || {
        named.show("STRLEN a").unwrap();
        query(port - testkit::deployment::PROXY_OFFSET, "INFO commandstats")
            .unwrap()
            .contains("cmdstat_strlen")
    });

    let anonymous = Connection::open_tls_anonymously(port, Certificates::shared().ca());
    let reply = anonymous.unwrap().show("GET a").unwrap();
    assert!(reply.starts_with("-NOAUTH"), "{reply}");
}
