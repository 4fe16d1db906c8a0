//! Redis's own tools work unmodified against Holdfast, and Holdfast's against Redis.

mod mirror;

use std::process::Command;
use testkit::client::request;
use testkit::{Outcome, Server};

fn tool(server: &Server, name: &str) -> Command {
    let mut command = Command::new(name);
    command.args(["-h", "127.0.0.1", "-p", &server.port.to_string()]);
    command
}

/// The standard output of a tool that must succeed without a warning.
fn text(outcome: Outcome) -> String {
    assert_eq!(outcome.stderr, "");
    outcome.assert_code(0).stdout
}

#[test]
fn redis_cli_runs_commands() {
    let server = Server::start();
    for (arguments, printed) in [
        (&["SET", "a b", "1"][..], "OK\n"),
        (&["INCR", "a b"], "2\n"),
        (&["-3", "GET", "none"], "\n"),
        (&["--no-raw", "-n", "3", "GET", "a b"], "(nil)\n"),
        (&["GET"], "ERR wrong number of arguments for 'get' command\n\n"),
        (&["-r", "3", "INCR", "n"], "1\n2\n3\n"),
    ] {
        let outcome = Outcome::of(tool(&server, "redis-cli").args(arguments));
        assert_eq!(text(outcome), printed, "{arguments:?}");
    }
    let outcome = Outcome::of(tool(&server, "redis-cli").arg("INFO"));
    assert!(text(outcome).contains("server_name:holdfast"));
}

#[test]
fn redis_cli_pipes_a_hundred_thousand_keys() {
    const COUNT: usize = 100_000;
    let server = Server::start();
    let set = |n| request(&["SET", &format!("key:{n}"), &format!("{n}")]);
    let input: Vec<u8> = (0..COUNT).flat_map(set).collect();
    let printed = text(Outcome::with_input(tool(&server, "redis-cli").arg("--pipe"), input));
    assert!(printed.contains(&format!("errors: 0, replies: {COUNT}")), "{printed}");
    let mut client = server.client();
    assert_eq!(client.integer("DBSIZE"), COUNT as i64);
    assert_eq!(client.line("GET key:99999"), "99999");
}

#[test]
fn redis_cli_follows_an_interactive_session() {
    let server = Server::start();
    let input = "SET a \"x y\"\nSELECT 2\nGET a\nSELECT 0\nGET a\nquit\n";
    let printed = Outcome::with_input(&mut tool(&server, "redis-cli"), input).stdout;
    assert_eq!(printed, "OK\nOK\n\nOK\nx y\n");
}

#[test]
fn redis_benchmark_measures() {
    let server = Server::start();
    for extra in [&["-P", "1"][..], &["-P", "16", "-r", "1000"], &["-d", "40000", "-n", "1000"]] {
        let mut command = tool(&server, "redis-benchmark");
        command.args(["-q", "-n", "10000", "-t", "set,get,incr,ping"]).args(extra);
        let printed = text(Outcome::of(&mut command));
        for test in ["PING_INLINE: ", "PING_MBULK: ", "SET: ", "GET: ", "INCR: "] {
            assert!(printed.contains(test), "no {test}in\n{printed}");
        }
        assert!(!printed.contains("rror"), "{printed}");
    }
    let mut client = server.client();
    assert_eq!(client.info("total_error_replies"), "0");
}
