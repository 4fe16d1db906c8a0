//! The command line: accepted and rejected arguments, and the error messages.

use crate::mock;
use std::fs;
use std::process::Command;
use testkit::{Outcome, Server, TestDir, holdfast, holdfast_command};

fn run(arguments: &[&str]) -> Outcome {
    Outcome::of(&mut holdfast_command(arguments))
}

/// The log of a server that must fail to start, in a directory of its own.
#[track_caller]
fn failed_start(arguments: &[&str]) -> String {
    let (dir, mut command) = (TestDir::new(), holdfast_command(&["server"]));
    Outcome::of(command.args(arguments).arg("--dir").arg(dir.data())).assert_code(1).stdout
}

#[test]
fn help_and_version_are_printed() {
    for (arguments, begin) in [
        (&["--help"][..], "Holdfast: "),
        (&["-h"], "Holdfast: "),
        (&["--version"], "holdfast 0."),
        (&["-v"], "holdfast 0."),
        (&["server", "--version"], "Redis server v=7."),
        (&["server", "--help"], "Usage: holdfast server"),
    ] {
        let Outcome { stdout, stderr, .. } = run(arguments).assert_code(0);
        assert!(stdout.starts_with(begin), "{arguments:?} printed {stdout}");
        assert_eq!(stderr, "");
    }
}

#[test]
fn an_unknown_subcommand_exits_with_status_2() {
    let Outcome { stdout, stderr: err, .. } = run(&["serve"]).assert_code(2);
    assert_eq!(stdout, "");
    assert!(err.contains("unrecognized subcommand 'serve'") && err.contains("--help"), "{err}");
    assert!(run(&[]).assert_code(2).stderr.contains("Usage: holdfast <COMMAND>"));
}

#[test]
fn an_invalid_config_line_is_reported_with_its_number() {
    let dir = TestDir::new();
    let file = dir.path("server.conf");
    let name = file.to_str().expect("a readable path");
    for (text, number, line, why) in [
        (
            "port 1\n\n# a comment\n  bogus 'x y'\n",
            4,
            "bogus 'x y'",
            "Bad directive or wrong number of arguments",
        ),
        ("dbfilename \"x\n", 1, "dbfilename \"x", "Unbalanced quotes in configuration line"),
    ] {
        fs::write(&file, text).expect("a file");
        let err = run(&["server", name]).assert_code(1).stderr;
        let expected =
            format!("Reading the configuration file, at line {number}\n>>> '{line}'\n{why}");
        assert!(err.contains(&expected), "{err}");
    }
    let err = run(&["server", "/no/such/file.conf"]).assert_code(1).stderr;
    assert!(err.contains("an't open config file '/no/such/file.conf': No such file"), "{err}");
}

#[test]
fn a_file_is_read_with_comments_and_quotes_and_arguments_come_after_it() {
    let server = Server::run(TestDir::new(), |dir, port| {
        let text = format!(
            "# Where it listens.\n\nbind 127.0.0.1\n  port {port}   \nDATABASES 3\n\
             requirepass \"two words \\x21\"\ndbfilename 'other name.rdb'\nsave 900 1\n\
             save 300 10\nslowlog-max-len 5\n"
        );
        let file = dir.path("server.conf");
        fs::write(&file, text).expect("a file");
        let mut command = Command::new(holdfast());
        command.arg("server").arg(&file).args(["--slowlog-max-len", "6", "--dir"]);
        command.arg(dir.data());
        command
    });
    let mut client = server.client();
    assert_eq!(client.call(&["AUTH", "two words !"]), "+OK");
    for (directive, value) in [
        ("databases", "3"),
        ("slowlog-max-len", "6"),
        ("save", "900 1 300 10"),
        ("dbfilename", "other name.rdb"),
    ] {
        assert_eq!(client.call(&["CONFIG", "GET", directive]), format!("[{directive} {value}]"));
    }
    client.repeat_until("SAVE", "+OK");
    assert!(server.dir.file("other name.rdb").exists());
}

#[test]
fn startup_fails_if_the_port_is_in_use() {
    let server = Server::start();
    let out = failed_start(&["--port", &server.port.to_string(), "--bind", "127.0.0.1"]);
    assert!(out.contains(&format!("listening socket 127.0.0.1:{}: ", server.port)), "{out}");
    assert!(out.contains(&format!("Failed listening on port {} (tcp)", server.port)), "{out}");
    assert_eq!(server.client().line("PING"), "+PONG");
}

#[test]
fn a_server_that_cannot_listen_does_not_report_ready() {
    // One of two addresses is taken.
    let taken = std::net::TcpListener::bind("127.0.0.2:0").expect("a port");
    let port = taken.local_addr().expect("its address").port().to_string();
    let out = failed_start(&["--port", &port, "--bind", "127.0.0.2 127.0.0.1"]);
    assert!(out.contains(&format!("Failed listening on port {port} (tcp)")), "{out}");
    assert!(!out.contains("Ready"), "{out}");

    let cluster = ["--port", "0", "--cluster-enabled", "yes", "--cluster-port", &port];
    let out = failed_start(&[&cluster[..], &["--bind", "127.0.0.2"]].concat());
    let retry = format!("Cluster bus port {port} is in use; retrying in 100 ms");
    assert!(out.contains(&retry), "{out}");
    assert!(out.contains(&format!("Failed listening on port {port} (cluster): ")), "{out}");
    assert!(out.contains("Set 'cluster-port' to a free port"), "{out}");
    assert!(!out.contains("Ready"), "{out}");
}

/// The bus port is the client port plus 10000, unless it is configured.
#[test]
fn startup_fails_if_the_bus_port_is_out_of_range() {
    let out = failed_start(&["--port", "55536", "--cluster-enabled", "yes", "--save", ""]);
    let text = "Redis port number too high. Cluster communication port is 10,000 port numbers \
                higher than your Redis port. Your Redis port number must be 55535 or less.";
    assert!(out.contains(text), "{out}");
}

#[test]
fn startup_fails_if_the_directory_is_missing() {
    let err = run(&["server", "--port", "0", "--dir", "/no/such/directory"]).assert_code(1).stderr;
    assert!(err.contains("/no/such/directory") && err.contains("No such file"), "{err}");
}

#[test]
fn the_cluster_tool_runs_under_the_names_used_in_tutorials() {
    let dir = TestDir::new();
    for name in ["redis-trib.rb", "redis-trib", "redis-benchmark", "redis-cli"] {
        std::os::unix::fs::symlink(holdfast(), dir.path(name)).expect("a link");
    }
    let call = |name: &str, arguments: &[&str], code| {
        Outcome::of(Command::new(dir.path(name)).args(arguments)).assert_code(code).text()
    };
    let said = call("redis-trib.rb", &["reshard", "127.0.0.1:1"], 1);
    assert_eq!(said, "Could not connect to Redis at 127.0.0.1:1: Connection refused\n");
    for (arguments, error) in [
        (&["--cluster", "rebalance"][..], "[ERR] Wrong number of arguments"),
        (&["--cluster", "check", "127.0.0.1"], "[ERR] Invalid arguments: you need to pass either"),
        (&["--cluster", "grow", "127.0.0.1:1"], "Unknown --cluster subcommand 'grow'"),
        (&["-a", "x", "--cluster", "info", "127.0.0.1", "1"], "Warning: Using a password"),
        (&["--cluster", "fix", "--cluster-bogus", "127.0.0.1:1"], "Unrecognized option or bad"),
    ] {
        let said = call("redis-cli", arguments, 1);
        assert!(said.starts_with(error), "{arguments:?}: {said}");
    }
    let few = ["create", "--replicas", "1", "127.0.0.1:1", "127.0.0.1:2"];
    let said = call("redis-trib", &few, 1);
    assert!(said.contains("at least 3 master nodes"), "{said}");
    let said = call("redis-benchmark", &["--version"], 0);
    assert!(said.starts_with("redis-benchmark "), "{said}");
}

#[test]
fn the_cli_handles_binary_input_and_limits_redirections() {
    use std::io::{BufRead, BufReader, Write};
    let server = Server::start();
    let port = server.port.to_string();
    for number in ["70000000000", "x"] {
        let err = run(&["cli", "-p", &port, "-n", number, "ping"]).assert_code(1).stderr;
        assert!(err.contains(&format!("'{number}' is not a valid database number")), "{err}");
    }
    for number in ["70000", "-1"] {
        let output = run(&["cli", "-p", &port, "-n", number, "ping"]);
        assert!(output.stderr.contains("DB index is out of range"), "{output:?}");
    }

    // A line of arbitrary bytes, then another line.
    let mut command = holdfast_command(&["cli", "-p", &port]);
    let output = Outcome::with_input(&mut command, b"set a \xff\xfe\nstrlen a\n");
    assert_eq!(output.stdout, "OK\n2\n");

    // A node that always redirects to itself.
    let asked = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let count = std::sync::Arc::clone(&asked);
    let liar = mock::serve(move |mut stream| {
        count.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        BufReader::new(&stream).read_line(&mut String::new())?;
        stream.write_all(format!("-MOVED 1 {}\r\n", stream.local_addr()?).as_bytes())
    });
    let output = run(&["cli", "-c", "-p", &liar.to_string(), "get", "a"]).assert_code(1);
    assert!(output.stderr.contains("redirected more than 16 times"), "{output:?}");
    // Once at first, and once more after each redirection.
    let asked = asked.load(std::sync::atomic::Ordering::SeqCst);
    assert!((17..=18).contains(&asked), "asked {asked} times");
}
