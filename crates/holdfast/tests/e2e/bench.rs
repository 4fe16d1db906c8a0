//! `holdfast bench`: options, JSON output, and errors.

use crate::support::bench::{bench, good};
use testkit::{Program, Server, TestDir};

#[test]
fn value_key_and_custom_command_options_are_applied() {
    let dir = TestDir::new();
    let socket = dir.path("socket").display().to_string();
    let server = Server::of(Program::Holdfast, dir, &["--unixsocket", &socket]);
    let mut client = server.client();
    good(&server, &["-p", "1", "-s", &socket, "-q", "RPUSH", "numbers", "__rand_int__"]);
    assert_eq!(client.integer("LLEN numbers"), 2000);
    good(&server, &["-t", "set", "-d", "300", "-q"]);
    assert_eq!(client.line("STRLEN key:__rand_int__"), ":300");
    client.line("FLUSHALL");
    good(&server, &["-r", "50", "-q", "-k", "0", "SET", "mine:__rand_int__", "v"]);
    let keys = client.integer("DBSIZE");
    assert!((30..=50).contains(&keys), "{keys} keys");
    assert_eq!(client.line("EXISTS mine:000000000051"), ":0");
    good(&server, &["--dbnum", "3", "-t", "set", "-q"]);
    client.line("SELECT 3");
    assert_eq!(client.integer("DBSIZE"), 1);
}

#[test]
fn the_json_report_lists_the_tests() {
    let json = good(&Server::start(), &["--json", "-t", "set"]);
    assert!(json.starts_with("{\"tests\":[{\"test\":\"SET\",\"requests\":2000,"), "{json}");
}

#[test]
fn errors_are_reported() {
    let server = Server::with(&["--save", "", "--requirepass", "secret"]);
    let fails = |arguments: &[&str], why: &str| {
        let said = bench(&server, arguments).assert_code(1).stderr;
        assert!(said.contains(why), "{arguments:?}: {said}");
    };
    fails(&["-q", "-t", "set"], "NOAUTH Authentication required.");
    fails(&["-q", "-a", "wrong"], "WRONGPASS");
    fails(&["-a", "secret", "-q", "NOSUCH"], "Error from server: ERR unknown command 'NOSUCH'");
    fails(&["-s", "/nowhere"], "Could not connect to Redis at /nowhere: No such file");
    fails(&["-a", "secret", "--cluster"], "cluster support disabled");
    fails(&["-p", "1"], "Could not connect to Redis at 127.0.0.1:1: Connection refused");
    good(&server, &["-a", "secret", "-q", "-t", "set"]);
    good(&server, &["--user", "default", "-a", "secret", "-q", "-t", "set"]);
}
