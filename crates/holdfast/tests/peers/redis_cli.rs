//! Holdfast's `redis-cli` compared with the system's.

use crate::support::replication::start;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{fs, thread};
use testkit::{Program, Pty, Server, TestDir, holdfast};

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Runs both programs, each against its own server in the same state.
fn both<T: Send>(play: impl Fn(&Path, &Server) -> T + Sync) -> [T; 2] {
    thread::scope(|scope| {
        let theirs = scope.spawn(|| play(Path::new("/usr/bin/redis-cli"), &server()));
        let dir = TestDir::new();
        let ours = dir.path("redis-cli");
        symlink(holdfast(), &ours).expect("a link");
        [play(&ours, &server()), theirs.join().expect("it plays")]
    })
}

fn server() -> Server {
    start(Program::Redis, &DEBUG)
}

#[test]
fn shell_output_matches_redis_cli() {
    let lines = include_str!("redis_cli/lines.sh").lines();
    let lines: Vec<&str> =
        lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let [ours, theirs] = both(|program, server| {
        let dir = TestDir::new();
        let directory = program.parent().expect("a directory").display();
        let path = format!("{directory}:{}", std::env::var("PATH").unwrap_or_default());
        let port = server.port.to_string();
        let run = |line: &&str| {
            let mut command = Command::new("bash");
            command.args(["-c", line]).current_dir(dir.data()).stdin(Stdio::null());
            command.env("PATH", &path).env("P", &port).env("HOME", dir.data());
            let output = command.output().expect("a shell");
            let text = |bytes: &[u8]| bytes.escape_ascii().to_string().replace(&port, "PORT");
            let (out, err) = (text(&output.stdout), text(&output.stderr));
            format!("{line}\n{out}\n{err}\n{:?}", output.status.code())
        };
        lines.iter().map(run).collect::<Vec<_>>()
    });
    for (ours, theirs) in ours.iter().zip(&theirs) {
        assert_eq!(ours, theirs);
    }
}

/// The terminal output for each typed line, and the prompt after it.
fn typed(program: &Path, server: &Server, lines: &[&str]) -> Vec<String> {
    let dir = TestDir::new();
    let mut command = Command::new(program);
    command.args(["-p", &server.port.to_string()]).env("HOME", dir.data());
    let mut terminal = Pty::spawn(command).expect("a terminal");
    let prompt = terminal.expect("> ").expect("a prompt");
    let mut shown = vec![prompt];
    for line in lines {
        terminal.enter(line).expect("it is typed");
        // Until then, the line is redrawn as it grows.
        terminal.expect("\r\n").expect("the end of the line");
        shown.push(format!("{line}\n{}", terminal.expect("> ").expect("a prompt")));
    }
    terminal.enter("exit").expect("it is typed");
    terminal.rest().expect("it ends");
    shown.push(format!("{:?}", terminal.finish()));
    let port = server.port.to_string();
    shown.push(fs::read_to_string(dir.data().join(".rediscli_history")).expect("a history"));
    // Where on its line the cursor has been does not matter.
    shown.iter().map(|text| text.replace(&port, "PORT").replace('\r', "")).collect()
}

#[test]
fn terminal_output_matches_redis_cli() {
    let lines = [
        "set a \"x y\"",
        "get a",
        "GET none",
        "3 incr n",
        "0 incr n",
        "lpush l 1 2 3",
        "lrange l 0 -1",
        "foo",
        "get \"a",
        "select 3",
        "dbsize",
        "multi",
        "set b 1",
        "select 4",
        "discard",
        "multi",
        "get b",
        "exec",
        "info cluster",
        "client list id 0",
        "config set requirepass pw",
        "auth pw",
        "config set requirepass \"\"",
        ":set nohints",
        ":set nosuch",
        "config get maxmemory",
        "help get",
        "eval \"return {1,{2,3}}\" 0",
        "connect 127.0.0.1 1",
        "get a",
    ];
    let [ours, theirs] = both(|program, server| typed(program, server, &lines));
    for (ours, theirs) in ours.iter().zip(&theirs) {
        assert_eq!(ours, theirs);
    }
}
