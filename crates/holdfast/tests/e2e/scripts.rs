//! Scripts in a cluster, and their writes after a restart.

use crate::support::scripts::{cluster, eval};
use rustix::process::Signal;
use testkit::{Program, Server};

#[test]
fn a_script_with_a_shebang_is_limited_to_one_slot() {
    let (_server, mut client) = cluster(Program::Holdfast);
    let two = "redis.call('set', 'foo', 'bar') redis.call('set', 'bar', 'foo') return 'done'";
    let error = "-ERR Script attempted to access keys that do not hash to the same slot";
    assert_eq!(eval(&mut client, two, &[]), "done");
    assert!(eval(&mut client, &format!("#!lua\n{two}"), &[]).starts_with(error));
    let allowed = format!("#!lua flags=allow-cross-slot-keys\n{two}");
    assert_eq!(eval(&mut client, &allowed, &[]), "done");
    // The declared keys count too.
    let one = "#!lua\nreturn redis.call('set', 'foo', 'bar')";
    assert!(eval(&mut client, one, &["bar"]).starts_with(error));
    assert_eq!(eval(&mut client, one, &["foo"]), "+OK");
    assert!(eval(&mut client, one, &["foo", "bar"]).starts_with("-CROSSSLOT"));
    let outside = eval(&mut client, "#!lua flags=no-cluster\nreturn 1", &[]);
    assert!(outside.starts_with("-ERR Can not run script on cluster"), "{outside}");
}

#[test]
fn script_writes_survive_a_kill() {
    let server = Server::with(&["--save", "", "--appendonly", "yes"]);
    let mut client = server.client();
    let text = "for i = 1, 100 do redis.call('incr', KEYS[1]) redis.call('rpush', 'l', i) end";
    eval(&mut client, text, &["n"]);
    client.call(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=a\nredis.register_function('f', function() return 7 end)",
    ]);
    let (_, dir) = server.stop(Signal::KILL);
    let server = Server::of(Program::Holdfast, dir, &["--save", "", "--appendonly", "yes"]);
    let mut client = server.client();
    assert_eq!(client.line("GET n"), "100");
    assert_eq!(client.line("LLEN l"), ":100");
    assert_eq!(client.line("FCALL f 0"), ":7");
}

#[test]
fn a_script_error_does_not_crash_the_server() {
    let server = Server::start();
    let mut client = server.client();
    for text in ["error({})", "return cjson.decode('x')", "return redis.call('nosuch')", "x = 1"] {
        assert!(eval(&mut client, text, &[]).starts_with("-ERR"), "{text}");
    }
    assert_eq!(client.line("PING"), "+PONG");
}
