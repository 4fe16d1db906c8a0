//! What a deployment guarantees with only a name, peers and a password.

use testkit::client::request;
use testkit::deployment::{Deployment, PASSWORD, connect, expect, query};
use testkit::{Outcome, Server, TestDir, holdfast_command, wait_until};

/// Kills all servers at the same instant, and starts them again.
fn crash_all(set: &mut Deployment) {
    set.kill_all();
    set.servers.iter_mut().for_each(Server::restart);
}

#[test]
fn all_servers_resume_with_their_keys_after_a_crash() {
    for directives in ["", "appendfsync everysec"] {
        let mut set = Deployment::start(3, directives);
        expect(set.proxy(0), "SET a 1", "OK");
        crash_all(&mut set);
        set.settle();
        set.servers.iter().for_each(|server| expect(server.port, "GET a", "1"));
    }
}

#[test]
fn an_operator_can_decline_the_takeover_after_a_crash() {
    let mut set = Deployment::start(3, "appendfsync everysec\nlossless-auto-takeover no");
    expect(set.proxy(0), "SET a 1", "OK");
    crash_all(&mut set);
    expect(set.first, "INFO deployment", "holdfast lossless recover");
    set.configure(&["lossless-auto-takeover", "yes"]);
    set.settle();
    expect(set.proxy(0), "GET a", "1");
}

#[test]
fn the_memory_limits_follow_from_the_host_and_stay_out_of_the_file() {
    let set = Deployment::start(3, "");
    // The three servers share this host.
    let capacity = driver::memory_capacity();
    let usable = capacity.usable().min(capacity.host / 3);
    expect(set.first, "CONFIG GET maxmemory", &(usable / 100 * 70).to_string());
    expect(set.first, "CONFIG GET maxmemory-clients", &(usable / 100 * 10).to_string());
    expect(set.first, "CONFIG REWRITE", "OK");
    let saved = std::fs::read_to_string(set.servers[0].config_file()).unwrap();
    assert!(!saved.contains("maxmemory") && !saved.contains("append"), "{saved}");
}

#[test]
fn a_primary_without_replicas_acknowledges_no_write() {
    let mut set = Deployment::start(3, "lossless-lease 3000");
    let (primary, replicas) = (set.servers[set.primary()].port, set.with_role("replica"));
    set.stop(&replicas[..1]);
    // The other replica remains a witness, but cannot replicate.
    let other = set.servers[replicas[1]].port;
    expect(other, "CONFIG SET masterauth wrong", "OK");
    expect(primary, "CLIENT KILL TYPE replica", "");
    expect(primary, "INFO replication", "min_slaves_good_slaves:0");
    assert!(connect(primary).line("SET a 1").starts_with("-NOREPLICAS"));
    expect(primary, "INFO replication", "lossless_copies:2");
    expect(other, &format!("CONFIG SET masterauth {PASSWORD}"), "OK");
    expect(primary, "SET a 1", "OK");
}

#[test]
fn a_write_above_the_output_limit_disconnects_no_replica() {
    let set =
        Deployment::start(3, "client-output-buffer-limit replica 2mb 0 0\nlossless-lease 3000");
    let mut client = connect(set.servers[set.primary()].port);
    assert_eq!(client.call(&["SET", "large", &"x".repeat(32 << 20)]), "+OK");
    let info = client.line("INFO stats");
    assert!(info.contains("client_output_buffer_limit_disconnections:0"), "{info}");
    set.servers.iter().for_each(|server| expect(server.port, "STRLEN large", "33554432"));
}

#[test]
fn a_script_can_be_killed_although_the_server_has_not_verified_its_users_since() {
    // The first BUSY comes after the last verification has expired.
    let set = Deployment::start(3, "busy-reply-threshold 4000\nlossless-lease 3000");
    let port = set.servers[set.primary()].port;
    let mut looping = connect(port);
    looping.send(&request(&["EVAL", "while true do end", "0"]));
    wait_until("the server is busy", || {
        query(port, "DBSIZE").is_err_and(|error| error.to_string().starts_with("-BUSY"))
    });
    connect(port).ok("SCRIPT KILL");
    assert!(looping.replies(1)[0].contains("killed by user"));
}

#[test]
fn users_change_on_all_servers_through_any_client_port() {
    let set = Deployment::start(3, "user old on >pw +@all\nlossless-lease 3000");
    let replica = set.servers[set.with_role("replica")[0]].port;
    assert_eq!(connect(replica).line("ACL DELUSER old"), ":1");
    // A cluster client sends such a command to all servers at once.
    for round in 0..5 {
        let mut clients = Vec::from_iter(set.servers.iter().map(|server| connect(server.port)));
        for (index, client) in clients.iter_mut().enumerate() {
            client.send(&request(&["ACL", "SETUSER", &format!("u{round}{index}"), "on"]));
        }
        for client in &mut clients {
            assert_eq!(client.replies(1), ["+OK"]);
        }
    }
    for server in &set.servers {
        let users = query(server.port, "ACL USERS").unwrap();
        assert!(!users.contains("old") && users.split(' ').count() == 16, "{users}");
    }
    let refusal = connect(replica).line("CONFIG SET requirepass new");
    assert!(refusal.contains("would be locked out"), "{refusal}");
}

#[test]
fn the_last_server_can_leave_a_paused_deployment_after_its_peers() {
    let set = Deployment::start(3, "lossless-lease 3000\nuser app on >secret ~* +@all");
    set.configure(&["deployment-paused", "yes"]);
    let last = set.with_role("replica")[0];
    let port = set.servers[last].port;
    for index in (0..3).filter(|index| *index != last) {
        expect(set.servers[index].port, "LOSSLESS FORGET", "OK");
    }
    let mut app = testkit::client::Client::connect(port);
    wait_until("it has no majority", || {
        app.line("AUTH app secret");
        app.line("CONFIG GET dir").starts_with("-LOADING")
    });
    assert!(app.line("LOSSLESS FORGET").starts_with("-LOADING"));
    expect(port, "LOSSLESS FORGET", "OK");
    expect(port, "INFO deployment", "deployment_role:none");
}

#[test]
fn a_server_does_not_start_empty_in_another_working_directory() {
    let mut set = Deployment::start(3, "");
    set.stop(&[0]);
    let (file, elsewhere) = (set.servers[0].dir.path("relative.conf"), TestDir::new());
    std::fs::write(&file, &set.directives).unwrap();
    let mut command = holdfast_command(&["server"]);
    command.arg(file).args(["--port", &set.first.to_string(), "--dir", "data"]);
    command.current_dir(elsewhere.path(""));
    let text = Outcome::of(&mut command).assert_code(1).text();
    assert!(text.contains("set 'dir' to an absolute path"), "{text}");
    assert_eq!(std::fs::read_dir(elsewhere.data()).unwrap().count(), 0);
}

#[test]
fn a_server_remembers_its_working_directory_wherever_its_configuration_is() {
    let mut set = Deployment::start(3, "");
    set.stop(&[0]);
    let (home, elsewhere) = (TestDir::new(), TestDir::new());
    std::fs::write(home.path("server.conf"), &set.directives).unwrap();
    let start_in = |dir: &TestDir| {
        let mut command = holdfast_command(&["server"]);
        command.arg(home.path("server.conf")).args(["--port", &set.first.to_string()]);
        command.env("HOME", home.path("")).current_dir(dir.data());
        command
    };
    let mut server = testkit::Process::spawn(&mut start_in(&set.servers[0].dir)).unwrap();
    expect(set.first, "INFO deployment", "deployment_ready:1");
    server.kill();
    let text = Outcome::of(&mut start_in(&elsewhere)).assert_code(1).text();
    assert!(text.contains("set 'dir' to an absolute path"), "{text}");
    assert_eq!(std::fs::read_dir(elsewhere.data()).unwrap().count(), 0);
}

#[test]
fn a_promoted_standby_stays_promoted_on_a_server_that_was_down() {
    let mut set = Deployment::start(3, "standby yes");
    set.stop(&[2]);
    expect(set.first, "CONFIG SET standby no", "OK");
    set.servers[2].restart();
    expect(set.servers[2].port, "CONFIG GET standby", "standby no");
}

#[test]
fn a_rewrite_keeps_the_name_of_the_proxy_port() {
    let set = Deployment::start(3, "");
    expect(set.first, "CONFIG REWRITE", "OK");
    let text = std::fs::read_to_string(set.servers[0].config_file()).expect("a file");
    assert!(text.contains(&format!("\nproxy-port {}\n", set.proxy(0))), "{text}");
}
