//! The server process: daemonizing, locking its data files, and its log.

use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use testkit::client::Client;
use testkit::{
    Daemon, Outcome, Program, Server, ServerOptions, TestDir, holdfast, holdfast_command, ports,
    until, wait_for_port, wait_until,
};

#[test]
fn a_server_daemonizes_and_cleans_up() {
    let dir = TestDir::new();
    let program = dir.path("redis-server");
    // A copy could still be open for writing in a process that another test is starting (ETXTBSY).
    std::os::unix::fs::symlink(holdfast(), &program).expect("a link");
    let port = ports::reserve();
    let (pid_file, socket) = (dir.path("server.pid"), dir.path("server.sock"));
    let text = format!(
        "daemonize yes\nport {port}\nbind 127.0.0.1\ndir {}\npidfile {}\nlogfile log\n\
         unixsocket {}\nunixsocketperm 700\nhz 20\n",
        dir.data().display(),
        pid_file.display(),
        socket.display()
    );
    let file = dir.path("redis.conf");
    fs::write(&file, text).expect("a file");
    for by_signal in [false, true] {
        Outcome::of(Command::new(&program).arg(&file)).assert_code(0);
        let pid: i32 = until("the pid is written", || {
            fs::read_to_string(&pid_file).ok()?.strip_suffix('\n')?.parse().ok()
        });
        let process = Daemon(Pid::from_raw(pid).expect("a pid"), Signal::KILL);
        wait_for_port(port);
        wait_until("the socket stands", || socket.exists());
        let proc = Path::new("/proc").join(pid.to_string());
        let read = |name: &str| fs::read_to_string(proc.join(name)).expect("a file under /proc");
        assert_eq!(read("comm"), "redis-server\n");
        assert_eq!(read("cmdline"), format!("redis-server 127.0.0.1:{port}\0"));
        let mut client = Client::connect(port);
        client.repeat_until("PING", "+PONG");
        if by_signal {
            kill_process(process.0, Signal::TERM).expect("a signal");
        } else {
            client.send(b"SHUTDOWN\r\n");
            assert_eq!(client.rest(), "");
        }
        wait_until("it is gone", || !proc.exists());
        assert!(!pid_file.exists() && !socket.exists() && dir.file("dump.rdb").exists());
    }
    let log = fs::read_to_string(dir.file("log")).expect("a log");
    assert!(log.contains("The directive 'hz' is accepted, but has no effect"), "{log}");
}

#[test]
fn a_second_server_on_the_same_data_is_refused() {
    let first = Server::with(&[]);
    let pid = first.process.id();
    let dir = first.dir.data();
    let second = |more: &[&str]| {
        let mut command = holdfast_command(&["server", "--port", "0", "--dir"]);
        Outcome::of(command.arg(&dir).args(more)).assert_code(1).text()
    };
    let said = second(&[]);
    let holder = format!("Another server (pid {pid}) keeps its data in {}", dir.display());
    assert!(said.contains(&holder) && said.contains("'dir' or 'dbfilename'"), "{said}");
    for more in [&["--dbfilename", "other.rdb"][..], &["--save", ""]] {
        let said = second(more);
        assert!(said.contains("Configured to not listen anywhere"), "{said}");
    }
    drop(first.stop(Signal::KILL));
    let said = second(&[]);
    assert!(!said.contains("Another server"), "a dead process holds nothing: {said}");
}

#[test]
fn a_supervisor_is_notified_of_loading_readiness_and_shutdown() {
    let dir = TestDir::new();
    let path = dir.path("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(testkit::TIMEOUT)).expect("a limit");
    let variable = format!("NOTIFY_SOCKET={}", path.display());
    let options = ServerOptions::new(Program::Holdfast).wrapper(&["env", &variable]);
    let server = options.args(&["--supervised", "systemd"]).start();
    let receive = || {
        let mut bytes = [0; 100];
        let len = testkit::retry_interrupted(|| socket.recv(&mut bytes)).expect("a message");
        String::from_utf8_lossy(&bytes[..len]).into_owned()
    };
    assert_eq!(receive(), "STATUS=Redis is loading...\n");
    assert_eq!(receive(), "STATUS=Ready to accept connections\nREADY=1\n");
    server.client().send(b"SHUTDOWN\r\n");
    assert_eq!(receive(), "STOPPING=1\n");
}

#[test]
fn the_log_respects_loglevel() {
    let server = Server::with(&["--loglevel", "nothing"]);
    let mut client = server.client();
    client.line("SAVE");
    assert_eq!(server.dir.log(), "");
    client.line("CONFIG SET loglevel notice");
    client.line("SAVE");
    server.dir.wait_for_log("DB saved on disk");
}

#[test]
fn a_replica_that_is_shutting_down_refuses_a_failover() {
    let (primary, replica) = (Server::with(&["--enable-debug-command", "yes"]), Server::start());
    assert_eq!(primary.client().line("DEBUG POPULATE 1000"), "+OK");
    crate::support::replication::replicate_from(&replica, primary.port);
    let mut client = replica.client();
    client.ok("CONFIG SET rdb-key-save-delay 100000 shutdown-on-sigterm save");
    replica.process.signal(Signal::TERM);
    replica.dir.wait_for_log("Saving the final RDB snapshot");
    let reply =
        client.line(&format!("PSYNC {} 1 FAILOVER", primary.client().info("master_replid")));
    assert_eq!(reply, "-ERR PSYNC FAILOVER refused: this node is shutting down.");
}

#[test]
fn an_unwritable_pid_file_is_logged_and_the_server_starts() {
    let server = Server::with(&["--pidfile", "missing/server.pid"]);
    assert_eq!(server.client().line("PING"), "+PONG");
    assert!(server.dir.log().contains("Failed to write PID file"), "{}", server.dir.log());
}
