//! The exit of a server with a lot of memory: its sockets close immediately, and no process is
//! left.

use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use testkit::client::Client;
use testkit::{Process, Server, holdfast, ports, until, wait_until};

/// The process that keeps a server's memory until its sockets are closed.
struct Keeper {
    id: i32,
}

impl Keeper {
    /// Waits until the server has a keeper process, and returns it.
    fn of(pid: u32) -> Self {
        until("there is a keeper", || {
            // Whatever runs the machine starts it: the first thread.
            let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).ok()?;
            let keeper = Keeper { id: children.split_whitespace().next()?.parse().ok()? };
            (keeper.threads().len() == 1).then_some(keeper)
        })
    }

    /// Its threads. The first has exited, but the kernel lists it until the last one exits.
    fn threads(&self) -> Vec<PathBuf> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.id)).into_iter().flatten();
        let threads = threads.flatten().map(|thread| thread.path());
        threads.filter(|thread| !thread.ends_with(self.id.to_string())).collect()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_raw(self.id).expect("a pid"), signal).expect("a signal");
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        // A failing test must not leave a stopped process behind.
        if !self.threads().is_empty() {
            self.signal(Signal::KILL);
        }
    }
}

/// A server with 160 MiB, and its keeper.
fn large() -> (Server, Keeper) {
    let server = Server::start();
    let mut client = server.client();
    // The kernel may reclaim pages that hold only zeros.
    let value = "x".repeat(10 << 20);
    for key in 0..16 {
        assert_eq!(client.call(&["SET", &key.to_string(), &value]), "+OK");
    }
    let keeper = Keeper::of(server.process.id());
    (server, keeper)
}

#[test]
fn sockets_are_closed_before_memory_is_freed() {
    let (mut server, keeper) = large();
    let [thread] = &keeper.threads()[..] else { panic!("not one thread") };
    let files = fs::read_dir(thread.join("fd")).expect("its files").count();
    assert_eq!(files, 1, "it holds no socket");
    // A service manager sends this signal to all processes of a service that it stops.
    keeper.signal(Signal::TERM);
    keeper.signal(Signal::STOP);
    let mut client = server.client();
    client.line("PING");
    server.process.signal(Signal::KILL);
    assert_eq!(client.rest(), "");
    server.process.wait();
    let memory = fs::read_to_string(thread.join("statm")).expect("its memory");
    let resident = memory.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok());
    assert!(resident.expect("a number") * 4096 > 160 << 20, "{memory}");
    keeper.signal(Signal::CONT);
    wait_until("the keeper has ended", || keeper.threads().is_empty());
}

#[test]
fn the_thread_that_writes_files_holds_no_socket() {
    // The kernel ends that thread only when its disk I/O completes.
    let server = Server::start();
    let _client = server.client();
    let tasks = PathBuf::from(format!("/proc/{}/task", server.process.id()));
    let inodes = |table: &str| -> Vec<String> {
        let table = fs::read_to_string(table).expect("the table of sockets");
        let port = format!(":{:04X}", server.port);
        let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let rows = rows.filter(|words| words.get(1).is_some_and(|local| local.ends_with(&port)));
        rows.map(|words| format!("socket:[{}]", words[9])).collect()
    };
    let sockets = inodes("/proc/net/tcp");
    let holds = |task: &PathBuf| {
        let files = fs::read_dir(task.join("fd")).into_iter().flatten().flatten();
        let mut files = files.filter_map(|file| fs::read_link(file.path()).ok());
        files.any(|file| sockets.iter().any(|socket| file.as_os_str() == socket.as_str()))
    };
    let tasks = fs::read_dir(tasks).expect("its threads").flatten().map(|task| task.path());
    let (files, others): (Vec<_>, Vec<_>) = tasks.partition(|task| {
        fs::read_to_string(task.join("comm")).is_ok_and(|name| name == "files\n")
    });
    assert!(files.len() == 1 && !holds(&files[0]));
    assert!(others.iter().all(holds));
}

#[test]
fn a_clean_shutdown_leaves_no_process() {
    for line in ["SHUTDOWN", ""] {
        let (mut server, keeper) = large();
        match line {
            "" => server.process.signal(Signal::TERM),
            line => server.client().send(format!("{line}\r\n").as_bytes()),
        }
        assert_eq!(server.process.wait().code(), Some(0));
        // Not even a zombie that its new parent must reap.
        assert!(!PathBuf::from(format!("/proc/{}", keeper.id)).exists(), "{line}");
    }
}

#[test]
fn inherited_sockets_outlive_the_server() {
    let (mut ours, mut theirs) = UnixStream::pair().expect("a pair");
    let port = ports::reserve();
    let mut command = Command::new("sh");
    // Like a careless parent process: the server inherits the socket without knowing about it.
    command.args(["-c", "exec 9<&0; exec \"$0\" server \"$@\" </dev/null", holdfast()]);
    command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", ""]);
    command.stdin(OwnedFd::from(theirs.try_clone().expect("the socket again")));
    let mut server = Process::spawn(command.stdout(Stdio::null())).expect("it starts");
    drop(command);
    server.wait_until_listening(port).expect("it listens");
    Client::connect(port).send(b"SHUTDOWN\r\n");
    assert_eq!(server.wait().code(), Some(0));
    ours.write_all(b"still here").expect("a connection");
    let mut bytes = [0; 10];
    theirs.read_exact(&mut bytes).expect("a connection");
    assert_eq!(&bytes, b"still here");
}
