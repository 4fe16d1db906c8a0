//! The dashboard in Chromium, through a crash, a manual failover and a reshard.
//!
//! A script drives the page and prints the name of each step that needs the servers. With
//! `DASHBOARD_SCREENSHOTS=DIRECTORY` it saves light, dark and narrow screenshots there.

use crate::applications::modules;
use crate::support::admin::Nodes;
use crate::support::dashboard::{Page, local};
use crate::support::lossless_tools::lossless;
use rustix::process::Signal;
use std::process::Command;
use testkit::client::Client;
use testkit::deployment::Deployment;
use testkit::peers::on_path;
use testkit::{Program, Script, TIMEOUT, TestDir, wait_until};

const PLAYWRIGHT: &str = "playwright-core@1.66.1";
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/browser");
const KEYS: u32 = 1000;

/// The hash tag puts the key on node 2.
const HTML_KEY: &str = "{foo}<img/src=x/onerror=alert(1)>";
const HTML_CLIENT: &str = "<b>client</b>&amp;";

#[test]
fn the_dashboard_shows_failovers_and_runs_actions() {
    let mut nodes = start_cluster();
    log_html_as_slow(&nodes);
    let dir = TestDir::new();
    let (mut dashboard, page) = Page::start(&dir, nodes.port, &["--actions"]);
    let names = [HTML_KEY, HTML_CLIENT].map(String::from).into_iter();
    let mut browser =
        start_browser("dashboard.js", &page, names.chain((0..7).map(|index| nodes.at(index))));

    // Node 0 is the dashboard's seed.
    step(&mut browser, "kill node 0", || nodes.nodes[0].process.kill());
    step(&mut browser, "restart node 0", || {
        nodes.nodes[0].restart();
        wait_until_synced(&nodes, 0);
    });
    step(&mut browser, "pause node 2", || {
        assert_eq!(Client::connect(nodes.port + 4).info("role"), "master");
        // Blocks the migration, so that the page has a running job to show.
        assert_eq!(nodes.query(2, "CLIENT PAUSE 600000 WRITE"), "+OK");
    });
    step(&mut browser, "unpause node 2", || assert_eq!(nodes.query(2, "CLIENT UNPAUSE"), "+OK"));
    step(&mut browser, "check the slots", || {
        nodes.expect(0, &format!("check {}", nodes.at(2)), "(5261 slots)");
        assert_eq!(nodes.keys(&[2, 3, 4]), KEYS + 1);
    });
    step(&mut browser, "wait for node 6", || wait_until_synced(&nodes, 6));
    step(&mut browser, "enable lossless mode", || {
        lossless("enable", nodes.port, (0, "Lossless mode is on."));
    });
    step(&mut browser, "kill node 5", || nodes.nodes[5].process.kill());
    step(&mut browser, "kill the dashboard", || dashboard.kill());
    assert!(browser.process.wait().success());
}

#[test]
fn the_dashboard_tells_the_truth_about_a_replica_set() {
    let mut set = Deployment::declare_without_password(3, "").try_start().unwrap();
    let order = [0, 1, 2].map(|offset| (set.primary() + offset) % 3);
    Client::connect(set.proxy(0)).ok("SET 用户:42 value");
    let dir = TestDir::new();
    let (_dashboard, page) = Page::start(&dir, set.proxy(order[1]), &["--actions"]);
    let ports = [order.map(|index| set.servers[index].port), order.map(|index| set.proxy(index))];
    let addresses = ports.into_iter().flatten().map(local);
    let mut browser = start_browser("replica-set.js", &page, addresses);
    let resume = || {
        set.signal(&order, Signal::CONT);
        set.settle();
    };
    step(&mut browser, "stall the primary", || set.signal(&order[..1], Signal::STOP));
    step(&mut browser, "resume all", resume);
    step(&mut browser, "settle", || set.settle());
    step(&mut browser, "stall server 1", || set.signal(&order[1..2], Signal::STOP));
    step(&mut browser, "resume all", resume);
    step(&mut browser, "kill all", || set.kill_all());
    assert!(browser.process.wait().success());
}

/// Nodes 0 to 2 are primaries, 3 to 5 are their replicas, and 6 is not in the cluster.
fn start_cluster() -> Nodes {
    let nodes = Nodes::cluster(Program::Holdfast, 7);
    nodes.fill(KEYS);
    for primary in 0..3 {
        let (replica, seed, id) = (nodes.at(primary + 3), nodes.at(primary), nodes.id(primary));
        let add = format!("add-node {replica} {seed} --cluster-slave --cluster-master-id {id}");
        nodes.expect(0, &add, "New node added correctly");
    }
    for replica in 3..6 {
        wait_until_synced(&nodes, replica);
    }
    nodes
}

/// Waits until a replica has its primary's data, and every node knows it as a replica.
fn wait_until_synced(nodes: &Nodes, replica: u16) {
    let id = nodes.id(replica);
    let knows_replica = |index| {
        let view = nodes.query(index, "CLUSTER NODES");
        view.lines().any(|line| line.starts_with(&id) && line.contains("slave"))
    };
    wait_until("the replica is in sync", || {
        let is_synced = nodes.query(replica, "INFO replication").contains("master_link_status:up");
        is_synced && (0..6).all(knows_replica)
    });
}

fn log_html_as_slow(nodes: &Nodes) {
    // On a busy machine, other commands would displace the entry.
    for index in 0..6 {
        assert_eq!(nodes.query(index, "CONFIG SET slowlog-log-slower-than -1"), "+OK");
        assert_eq!(nodes.query(index, "SLOWLOG RESET"), "+OK");
    }
    let mut client = Client::connect(nodes.port + 2);
    assert_eq!(client.call(&["CLIENT", "SETNAME", HTML_CLIENT]), "+OK");
    assert_eq!(client.line("CONFIG SET slowlog-log-slower-than 0"), "+OK");
    assert_eq!(client.call(&["SET", HTML_KEY, "1"]), "+OK");
    assert_eq!(client.line("CONFIG SET slowlog-log-slower-than -1"), "+OK");
}

fn start_browser(script: &str, page: &Page, arguments: impl Iterator<Item = String>) -> Script {
    let chromium = on_path("chromium").expect("chromium is in PATH");
    let mut command = Command::new("node");
    command.env("NODE_PATH", modules(PLAYWRIGHT)).arg(format!("{SCRIPTS}/{script}")).arg(chromium);
    command.arg(format!("http://{}/#token={}", page.address, page.token)).args(arguments);
    Script::start(&mut command).expect("node starts")
}

/// Waits until the script requests this step, performs it, and lets the script continue.
fn step(browser: &mut Script, name: &str, perform: impl FnOnce()) {
    loop {
        // The script has a timeout for each of its waits, and exits at the first that expires.
        let line = browser.next(10 * TIMEOUT);
        let line = line.unwrap_or_else(|| panic!("the script failed before '{name}'"));
        println!("{line}");
        if line == name {
            break;
        }
    }
    perform();
    browser.send_line("done").expect("the script reads");
}
