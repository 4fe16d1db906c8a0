//! Runs the quick start and each setup, as the manual shows them.
//!
//! A page marks its fenced blocks with `<!-- run [on HOST...] -->` or `<!-- file NAME on HOST...
//! -->`. Each host gets a directory, and each of its ports a free port on the loopback address.

use anyhow::ensure;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use testkit::{Certificates, Process, TIMEOUT, TestDir, holdfast, ports, retry, tree};

const DEFAULT_HOST: &str = "10.0.0.1";
const HOSTS: [&str; 3] = [DEFAULT_HOST, "10.0.0.2", "10.0.0.3"];
/// The first client port of `up --replica-set`, and the proxy ports that follow from it.
const UP_PORT: u16 = 6379;
const UP_PROXY_PORTS: std::ops::Range<u16> = UP_PORT + 500..UP_PORT + 503;
/// The subcommands that keep running, and what each prints once it is ready.
const DAEMONS: [(&str, &str); 4] = [
    ("holdfast server", "Ready to accept connections"),
    ("holdfast sentinel", "+monitor"),
    ("holdfast proxy", "Ready to accept connections"),
    ("holdfast up", "Ctrl-C"),
];

#[test]
fn the_quick_start_works() {
    assert_eq!(run_page("README.md"), 1);
}

#[test]
fn the_replica_set_setup_and_its_backup_work() {
    let mut runner = PageRunner::new();
    runner.run_page("docs/start/deploy.md");
    assert_eq!(runner.daemons.len(), 3);
    runner.run_page("docs/operate/backup.md");
}

#[test]
fn the_replication_setup_works() {
    assert_eq!(run_page("docs/from-redis/replicaof.md"), 3);
}

#[test]
fn the_sentinel_setup_works() {
    assert_eq!(run_page("docs/from-redis/sentinel.md"), 6);
}

#[test]
fn the_cluster_setup_works() {
    assert_eq!(run_page("docs/from-redis/manual-cluster.md"), 6);
}

#[test]
fn a_running_cluster_is_secured_and_restarts() {
    let (mut runner, certificates) = (PageRunner::new(), Certificates::generate());
    runner.run_page("docs/from-redis/manual-cluster.md");
    let files = [certificates.ca(), certificates.cert(), certificates.key()];
    for host in HOSTS {
        for (from, name) in files.iter().zip(["ca.crt", "node.crt", "node.key"]) {
            fs::copy(from, runner.directory(host).join(name)).expect("a copy");
        }
    }
    runner.run_page("docs/from-redis/security.md");
    runner.daemons.clear();
    for host in HOSTS {
        runner.run(host, "holdfast server node1.conf\nholdfast server node2.conf");
    }
    let check =
        blocks("docs/from-redis/security.md").into_iter().rfind(|block| block.marker == ["run"]);
    runner.run(DEFAULT_HOST, &check.expect("the last step").text);
}

#[test]
fn lossless_mode_is_enabled_changed_and_disabled() {
    let mut runner = PageRunner::new();
    runner.run_page("docs/from-redis/manual-cluster.md");
    let mut steps = blocks("docs/from-redis/convert.md");
    let disable = steps.pop().expect("the last step");
    runner.run_blocks(steps);
    runner.run_page("docs/reference/persistence.md");
    runner.run_blocks(vec![disable]);
}

#[test]
fn the_proxy_setup_works() {
    assert_eq!(run_page("docs/from-redis/proxies.md"), 4);
}

#[test]
fn the_chinese_readme_shows_the_same_blocks() {
    let texts = |page| blocks(page).into_iter().map(|block| block.text).collect::<Vec<_>>();
    assert_eq!(texts("README.zh-CN.md"), texts("README.md"));
}

#[test]
fn the_readme_shows_the_setup_that_is_tested() {
    let setup = blocks("docs/start/deploy.md").into_iter().find(|block| !block.marker.is_empty());
    let setup = setup.expect("the configuration file");
    assert!(blocks("README.md").iter().any(|block| block.text == setup.text));
}

/// A fenced block, and the words of the marker before it.
struct Block {
    marker: Vec<String>,
    text: String,
}

fn blocks(page: &str) -> Vec<Block> {
    let page = fs::read_to_string(tree::root().join(page)).expect("the page");
    let (mut lines, mut marker, mut blocks) = (page.lines().map(str::trim), Vec::new(), Vec::new());
    while let Some(line) = lines.next() {
        if let Some(words) = line.strip_prefix("<!--").and_then(|rest| rest.strip_suffix("-->")) {
            marker = words.split_whitespace().map(String::from).collect();
        } else if line.starts_with("```") {
            let text = lines.by_ref().take_while(|line| *line != "```").collect::<Vec<_>>();
            blocks.push(Block { marker: std::mem::take(&mut marker), text: text.join("\n") });
        }
    }
    blocks
}

/// Runs the marked blocks of a page, and returns how many processes they started.
fn run_page(page: &str) -> usize {
    let mut runner = PageRunner::new();
    runner.run_page(page);
    runner.daemons.len()
}

/// Runs the blocks of pages, with a directory and loopback ports for each host that they name.
#[derive(Default)]
struct PageRunner {
    daemons: Vec<Process>,
    /// The `export` lines so far.
    exports: String,
    ports: BTreeMap<(String, u16), u16>,
    dir: TestDir,
}

impl PageRunner {
    fn new() -> Self {
        let runner = PageRunner::default();
        std::os::unix::fs::symlink(holdfast(), runner.dir.file("holdfast")).expect("a link");
        runner
    }

    fn run_page(&mut self, page: &str) {
        self.run_blocks(blocks(page));
    }

    fn run_blocks(&mut self, blocks: Vec<Block>) {
        for Block { marker, text } in blocks {
            let text = text.replace("\\\n", "").replace("cargo run --release --", "holdfast");
            let text = text.replace("holdfast up", &format!("holdfast up --port {UP_PORT}"));
            let marker: Vec<&str> = marker.iter().map(String::as_str).collect();
            match marker[..] {
                [] => {}
                ["file", name, "on", ref on @ ..] => {
                    for host in on {
                        self.append(host, name, &text);
                    }
                }
                ["run"] => self.run(DEFAULT_HOST, &text),
                ["run", "on", ref on @ ..] => on.iter().for_each(|host| self.run(host, &text)),
                _ => panic!("unknown marker {marker:?}"),
            }
        }
        assert!(self.daemons.iter_mut().all(|daemon| daemon.exit_status().is_none()));
    }

    fn append(&mut self, host: &str, name: &str, text: &str) {
        let path = self.directory(host).join(name);
        let mut before = fs::read_to_string(&path).unwrap_or_default();
        // A deployment's file relies on the default port, which has to be replaced too.
        if text.contains("deployment-peers") {
            before += &self.localize(host, "port 6379\n");
        }
        fs::write(path, before + &self.localize(host, text) + "\n").expect("a file");
    }

    fn run(&mut self, host: &str, text: &str) {
        let text = self.localize(host, text);
        match text.strip_prefix("$ ") {
            Some(session) => session.split("\n$ ").for_each(|step| self.expect_output(host, step)),
            None => text.lines().for_each(|line| self.run_line(host, line)),
        }
    }

    fn run_line(&mut self, host: &str, line: &str) {
        if line.starts_with("export ") {
            self.exports += &format!("{line}\n");
        } else if let Some((_, ready)) = DAEMONS.iter().find(|(name, _)| line.starts_with(name)) {
            let daemon = self.dir.spawn(self.shell(host, &format!("exec {line}")));
            let mut daemon = daemon.terminate_on_drop();
            daemon.wait_for_log(ready).expect(line);
            self.daemons.push(daemon);
        } else {
            let output = Process::capture(&mut self.shell(host, line)).output();
            assert!(output.status.success(), "{line}: {output:?}");
        }
    }

    /// Repeats the command in the first line until it prints each of the other lines.
    fn expect_output(&self, host: &str, step: &str) {
        let (line, expected) = step.split_once('\n').expect("a command with its output");
        retry(line, TIMEOUT, || {
            let output = Process::capture(&mut self.shell(host, line)).output();
            let printed = String::from_utf8_lossy(&output.stdout);
            let is_printed = |line| line == "..." || printed.lines().any(|other| other == line);
            ensure!(output.status.success() && expected.lines().all(is_printed), "{output:?}");
            Ok(())
        });
    }

    fn shell(&self, host: &str, line: &str) -> Command {
        let script = format!("PATH={}:$PATH\n{}{line}", self.dir.data().display(), self.exports);
        let mut command = Command::new("sh");
        command.args(["-c", &script]).current_dir(self.directory(host)).env_remove("REDISCLI_AUTH");
        command
    }

    fn directory(&self, host: &str) -> PathBuf {
        let path = self.dir.path(host);
        fs::create_dir_all(&path).expect("a directory");
        path
    }

    /// Replaces the hosts and ports in a text that is used on `host`.
    fn localize(&mut self, host: &str, text: &str) -> String {
        let (mut result, mut rest, mut previous) = (String::new(), text, "");
        while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
            let (gap, tail) = rest.split_at(start);
            let end = tail.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(tail.len());
            let number = &tail[..end];
            let owner = if previous.starts_with("10.0.0.") && [":", " ", " -p "].contains(&gap) {
                Some(previous)
            } else {
                (gap.ends_with("port ") || gap.ends_with("-p ")).then_some(host)
            };
            result += gap;
            match owner.zip(number.parse().ok()) {
                Some((owner, port)) => {
                    let first = if UP_PROXY_PORTS.contains(&port) { UP_PORT } else { port };
                    let local = self.ports.entry((owner.into(), first));
                    let local = *local.or_insert_with(|| ports::reserve_range(6));
                    result += &(local + (port - first)).to_string();
                }
                None if number.starts_with("10.0.0.") => result += "127.0.0.1",
                None => result += number,
            }
            (previous, rest) = (number, &tail[end..]);
        }
        result + rest
    }
}
