//! `holdfast local`: a background cluster in a directory, and the tools that connect to it.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;
use testkit::client::Client;
use testkit::{Outcome, TestDir, holdfast_command, ports, wait_until};

/// The servers of a directory, which stop when the test ends.
struct Directory {
    dir: TestDir,
    port: u16,
}

impl Directory {
    fn new(nodes: u16) -> Self {
        let (dir, port) = (TestDir::new(), ports::reserve_range(10));
        let text = format!("PORT={}\nNODES={nodes}\nREPLICAS=0\n", port - 1);
        fs::write(dir.file("config.sh"), text).expect("a file");
        Directory { dir, port }
    }

    fn run(&self, line: &str) -> (i32, String) {
        let mut command = holdfast_command(&Vec::from_iter(line.split(' ')));
        let outcome = Outcome::of(command.current_dir(self.dir.data()));
        (outcome.code.unwrap_or(-1), outcome.text())
    }

    fn good(&self, line: &str) -> String {
        let (code, said) = self.run(line);
        assert_eq!(code, 0, "{line}: {said}");
        said
    }

    /// Includes the hidden lock files.
    fn file_names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.dir.data()).expect("a directory").flatten();
        entries.map(|entry| entry.file_name().into_string().expect("a name")).collect()
    }

    /// Ids and slots, in the order of the ports.
    fn shape(&self) -> Vec<String> {
        let nodes = Client::connect(self.port).line("CLUSTER NODES");
        let mut lines: Vec<String> = nodes
            .lines()
            .map(|line| {
                let words: Vec<&str> = line.split(' ').collect();
                let port = words[1].split(['@', ':']).nth(1).unwrap_or_default();
                format!("{port} {} {}", words[0], words.get(8).unwrap_or(&""))
            })
            .collect();
        lines.sort();
        lines
    }

    fn is_ok(&self) -> bool {
        Client::connect(self.port).line("CLUSTER INFO").contains("cluster_state:ok")
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        self.run("local stop");
    }
}

#[test]
fn a_port_that_is_taken_is_named() {
    for above in [0, 10_000] {
        let dir = Directory::new(2);
        let port = dir.port + 1 + above;
        let taken = TcpListener::bind(("127.0.0.1", port)).expect("it was free");
        let (code, said) = dir.run("local start");
        assert_eq!(code, 1, "{said}");
        assert!(said.contains(&format!("not started: {}", dir.port + 1)), "{said}");
        let bus = if above == 0 { "" } else { " (the bus port of" };
        assert!(said.contains(&format!("\nport {port}{bus}")), "{said}");
        assert!(said.contains("PORT in config.sh"), "{said}");
        ports::release(taken);
    }
}

#[test]
fn local_servers_start_stop_and_clean_up() {
    let dir = Directory::new(3);
    let port = dir.port;
    let said = dir.good("local start");
    assert_eq!(said.lines().next(), Some(&format!("Starting {port}")[..]));
    let (code, said) = dir.run("local create");
    assert!(code == 1 && said.contains("The input ended before"), "{said}");
    dir.good("local create -f");
    let before = dir.shape();
    assert_eq!(before.len(), 3);
    assert!(dir.file_names().contains(&format!("nodes-{port}.conf")), "{:?}", dir.file_names());
    assert_eq!(dir.good("local call ping"), "PONG\n".repeat(3));
    assert!(dir.run("local clean").1.contains("stop them first"));
    example_and_others(&dir);
    let pid = Client::connect(port).info("process_id");
    dir.good("local stop");
    assert!(!Path::new("/proc").join(pid).exists(), "it says that it has ended");
    let (code, said) = dir.run("local call ping");
    assert!(code == 1 && said.contains(&format!("failed on these ports: {port}, ")), "{said}");
    dir.good("local start");
    wait_until("the cluster serves again", || dir.is_ok());
    assert_eq!(dir.shape(), before);
    dir.good("local stop");
    dir.good("local clean");
    assert_eq!(dir.file_names(), ["config.sh"]);
    let usage = dir.good("local");
    for verb in "start create stop watch tail tailall clean clean-logs call".split(' ') {
        assert!(usage.lines().any(|line| line.starts_with(verb)), "{verb}: {usage}");
    }
}

/// The checks that need a running cluster.
fn example_and_others(dir: &Directory) {
    let seed = format!("127.0.0.1:{}", dir.port);
    let numbers = |from: u32| (from..from + 5).map(|n| format!("{n}\n")).collect::<String>();
    let example = format!("example 127.0.0.1:1 {seed} --count 5");
    assert_eq!(dir.good(&example), numbers(1));
    assert_eq!(dir.good(&example), numbers(6));
    // Sent there by the last reader of its output.
    let mut command = holdfast_command(&["example", &seed, "--no-sleep"]);
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.next().and_then(Result::ok).as_deref(), Some("11"));
    drop(lines);
    let outcome = Outcome::from(child.wait_with_output().expect("it ends"));
    assert_eq!(outcome.assert_code(141).stderr, "");

    let (code, said) = dir.run("check 127.0.0.1 1");
    assert!(code == 1 && said.contains("cannot read the slot map"), "{said}");
    let bench = format!("bench -p {} -n 100 -r 1000 -t set", dir.port);
    let (code, said) = dir.run(&bench);
    assert!(code == 1 && said.contains("use --cluster to benchmark the cluster"), "{said}");
    assert!(!dir.good(&format!("{bench} --cluster")).contains("--cluster"), "no hint is needed");
}
