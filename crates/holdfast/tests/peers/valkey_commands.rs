//! Valkey's additions to the commands of a standalone server, compared with Valkey.

use crate::support::proxy::start_pool;
use testkit::client::Client;
use testkit::{Program, Server, TestDir};

/// Asserts that a session has the same transcript on Holdfast and on Valkey.
fn compare(session: impl Fn(&Server, &mut Client) -> Vec<String>) {
    let [ours, theirs] = [Program::Holdfast, Program::Valkey].map(|program| {
        let server = Server::of(program, TestDir::new(), &["--save", ""]);
        session(&server, &mut server.client())
    });
    ours.iter().zip(&theirs).for_each(|(ours, theirs)| assert_eq!(ours, theirs));
    assert_eq!(ours.len(), theirs.len());
}

/// Runs requests that are separated by semicolons, and returns each with its reply.
fn run(client: &mut Client, lines: &str) -> Vec<String> {
    lines.split(';').map(|line| format!("{line}: {}", client.line(line))).collect()
}

/// A proxy for a pool of two new servers.
fn pool() -> (Server, [Server; 2]) {
    let servers = [Server::start(), Server::start()];
    let list = servers.each_ref().map(|server| format!("   - 127.0.0.1:{}:1\n", server.port));
    let list = list.concat();
    let config =
        |port| format!("p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n{list}");
    (start_pool(config), servers)
}

#[test]
fn scripts_have_the_server_table_and_can_be_shown() {
    compare(|_, client| {
        let library = "#!lua name=l\nlocal version = server.VALKEY_VERSION_NUM\n\
            server.register_function('f', function() return {version, server.call('ping')} end)";
        let script = "#!lua\nreturn {server == redis, server.call('incr', 'n'), \
            redis.VALKEY_VERSION, server.VALKEY_VERSION_NUM, type(server.SERVER_NAME)}";
        let sha = client.call(&["SCRIPT", "LOAD", script]);
        assert_eq!(client.call(&["FUNCTION", "LOAD", library]), "l");
        let lines = format!(
            "EVALSHA {sha} 0;FCALL f 0;SCRIPT SHOW {sha};SCRIPT SHOW {};SCRIPT SHOW x;\
             SCRIPT SHOW;SCRIPT FLUSH;SCRIPT SHOW {sha}",
            sha.to_uppercase()
        );
        run(client, &lines)
    });
}

#[test]
fn a_proxy_shows_the_scripts_of_every_server_and_no_modules() {
    let (proxy, servers) = pool();
    for (server, script) in servers.iter().zip(["return(1)", "return(2)"]) {
        let sha = server.client().call(&["SCRIPT", "LOAD", script]);
        assert_eq!(proxy.client().call(&["SCRIPT", "SHOW", &sha]), script);
    }
    assert_eq!(proxy.client().line("MODULE LIST"), "[]");
    let mut client = servers[0].client();
    assert!(client.line("MODULE HELP").starts_with("[+MODULE <subcommand>"));
    assert!(client.line("MODULE LOAD x.so").ends_with("does not support modules"));
    assert!(client.line("MODULE UNLOAD x").ends_with("no such module with that name"));
}
