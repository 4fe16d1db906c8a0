//! Holdfast's `redis-cli`: reconnects, the interactive prompt, output errors and backups.

use crate::support::cluster::cli;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::{Command, Stdio};
use std::{fs, thread};
use testkit::{Outcome, Pty, Server, TestDir, holdfast, holdfast_command, until, wait_until};

/// Holdfast's CLI, pointed at `server`.
fn ours(server: &Server) -> Command {
    holdfast_command(&["cli", "-h", "127.0.0.1", "-p", &server.port.to_string()])
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn only_the_selected_database_is_modified() {
    let server = Server::start();
    assert_eq!(server.client().line("SET a 1"), "+OK");
    let Outcome { code, stderr, .. } = Outcome::of(ours(&server).args(["-n", "99", "flushdb"]));
    assert!(code != Some(0) && stderr.contains("database 99 could not be selected"), "{stderr}");
    assert_eq!(server.client().line("GET a"), "1");
}

#[test]
fn a_reconnect_restores_the_connection_state() {
    let server = Server::start();
    let lines = "config set requirepass pw\nauth default pw\nselect 5\nset a 5\nhello 3\n\
                 client kill type normal skipme no\nget a\nget a\nhgetall none\n";
    let Outcome { stdout: printed, stderr: said, .. } =
        Outcome::with_input(ours(&server).arg("--no-raw"), lines);
    // One command is lost with the connection; the next has the same user, database and protocol.

    assert!(printed.ends_with("\n\"5\"\n(empty hash)\n"), "{printed}");
    // The result depends on whether the next command was sent before the disconnect was noticed.

    let ends = ["Server closed the connection", "Connection reset by peer"];
    assert!(ends.iter().any(|end| said == format!("Error: {end}\n")), "{said}");
}

/// Starts the CLI on a terminal, with a home directory of its own, and waits for its prompt.
fn prompt(server: &Server) -> (TestDir, Pty) {
    let (home, mut command) = (TestDir::new(), ours(server));
    command.env("HOME", home.data());
    let mut terminal = Pty::spawn(command).expect("a terminal");
    terminal.expect("> ").expect("a prompt");
    (home, terminal)
}

#[test]
fn the_prompt_survives_an_interrupted_command() {
    let server = Server::start();
    let (_home, mut terminal) = prompt(&server);
    terminal.enter("select 2").expect("it is typed");
    terminal.expect("[2]> ").expect("a prompt");
    terminal.enter("blpop none 0").expect("it is typed");
    wait_until("it waits", || server.client().info("blocked_clients") == "1");
    terminal.interrupt().expect("it is there");
    terminal.expect("[2]> ").expect("a prompt");
    terminal.enter("exit").expect("it is typed");
    terminal.rest().expect("it ends");
    assert_eq!(terminal.finish().expect("a status"), 0);
}

#[test]
fn lines_that_are_pasted_run_one_by_one() {
    let server = Server::start();
    let (_home, mut terminal) = prompt(&server);
    let lines: Vec<String> = (0..300).map(|n| format!("set key:{n} value")).collect();
    terminal.enter(&lines.join("\r")).expect("they are pasted");
    wait_until("all have run", || server.client().integer("DBSIZE") == 300);
    terminal.enter("exit").expect("it is typed");
    terminal.rest().expect("it ends");
    assert_eq!(server.client().info("total_error_replies"), "0");
}

#[test]
fn commands_continue_when_stdout_is_closed() {
    let server = Server::start();
    let port = server.port;
    let script = format!("seq 1 5000 | sed 's/.*/set key:& 1/' | \"$0\" cli -p {port} | head -1");
    assert_eq!(Outcome::of(Command::new("bash").args(["-c", &script, holdfast()])).stdout, "OK\n");
    wait_until("all have run", || server.client().integer("DBSIZE") == 5000);
}

#[test]
fn an_output_error_is_reported_and_stops_no_command() {
    let server = Server::start();
    let port = server.port;
    let run = |line: &str| {
        let line = line.replace("redis-cli", &format!("{} cli -p {port}", holdfast()));
        Outcome::of(Command::new("bash").args(["-c", &line]))
    };
    assert_eq!(run("redis-cli -a needless set a 1 2>/dev/full").assert_code(0).stdout, "OK\n");
    for line in ["redis-cli get a >/dev/full", "redis-cli --bigkeys >/dev/full"] {
        assert!(run(line).assert_code(1).stderr.contains("No space left on device"), "{line}");
    }
}

#[test]
fn a_backup_replaces_the_previous_one_atomically() {
    let server = Server::start();
    let dir = TestDir::new();
    let (file, link) = (dir.file("backup.rdb"), dir.file("latest.rdb"));
    fs::write(&file, "the last one").expect("a file");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).expect("ours alone");
    symlink("backup.rdb", &link).expect("a link");
    let backup = |port: u16| {
        let mut command = holdfast_command(&["cli", "-p", &port.to_string(), "--rdb"]);
        Outcome::of(command.arg(&link)).code == Some(0)
    };
    // A server that announces more bytes than it sends.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("its address").port();
    let broken = thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("the client");
        stream.write_all(b"+OK\r\n+OK\r\n$1000\r\nREDIS").expect("it reads");
        let mut asked = Vec::new();
        BufReader::new(&stream).read_until(b'C', &mut asked).expect("a question");
    });
    assert!(!backup(port));
    broken.join().expect("it ends");
    assert_eq!(fs::read(&file).expect("it is there"), b"the last one");
    assert!(backup(server.port));
    assert!(fs::read(&file).expect("it is there").starts_with(b"REDIS"));
    assert_eq!(fs::metadata(&file).expect("it is there").permissions().mode() & 0o777, 0o600);
    assert!(fs::symlink_metadata(&link).expect("it is there").is_symlink());
    assert_eq!(fs::read_dir(dir.data()).expect("a directory").count(), 2, "nothing is left");
}

#[test]
fn a_backup_of_functions_has_no_keys() {
    let server = Server::start();
    let (dir, run) = (TestDir::new(), |words: &[&str]| cli(server.port, words));
    let library = "#!lua name=shop\nredis.register_function('sell', function() return 5 end)";
    assert_eq!(run(&["function", "load", library]), "shop\n");
    run(&["set", "pen", "in stock"]);
    let file = dir.file("functions.rdb");
    run(&["--functions-rdb", file.to_str().expect("a path")]);
    let saved = text(&fs::read(&file).expect("it is there"));
    assert!(saved.contains("name=shop") && !saved.contains("in stock"), "{saved}");
}

#[test]
fn a_large_value_is_streamed_with_little_memory() {
    const SIZE: usize = 100 << 20;
    let server = Server::start();
    let mut client = server.client();
    assert_eq!(client.line(&format!("SETRANGE long {} x", SIZE - 1)), format!(":{SIZE}"));
    for options in [&[][..], &["--no-raw"]] {
        let mut command = ours(&server);
        command.args(options).args(["get", "long"]).stdout(Stdio::piped());
        let mut child = command.spawn().expect("it runs");
        let mut printed = child.stdout.take().expect("a pipe");
        // It cannot end before the rest is read.
        let most = (SIZE - (1 << 20)) as u64;
        io::copy(&mut (&mut printed).take(most), &mut io::sink()).expect("it prints");
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).expect("it runs");
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a size");
        let peak: usize = peak.trim().trim_end_matches(" kB").parse().expect("a number");
        assert!(peak < 32 << 10, "{peak} kB");
        io::copy(&mut printed, &mut io::sink()).expect("it prints");
        assert!(child.wait().expect("it ends").success());
    }
}

#[test]
fn a_suspended_cli_resumes() {
    let server = Server::start();
    let mut command = ours(&server);
    command.arg("--pipe").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    let mut input = child.stdin.take().expect("a pipe");
    input.write_all(b"SET a 1\r\n").expect("it reads");
    wait_until("it has sent that", || server.client().line("GET a") == "1");
    let pid = Pid::from_child(&child);
    let states = format!("/proc/{}/stat", child.id());
    kill_process(pid, Signal::STOP).expect("it is there");
    until("it stands still", || {
        let state = fs::read_to_string(&states).expect("it is there");
        state.rsplit(')').next()?.trim_start().starts_with('T').then_some(())
    });
    kill_process(pid, Signal::CONT).expect("it is there");
    input.write_all(b"SET a 2\r\n").expect("it reads");
    drop(input);
    let output = child.wait_with_output().expect("it ends");
    assert!(text(&output.stdout).ends_with("errors: 0, replies: 2\n"), "{output:?}");
}
