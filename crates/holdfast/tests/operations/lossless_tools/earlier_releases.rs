//! Directories that release 0.4.0 has written in lossless mode, without a deployment.
//!
//! `holdfast up --lossless` of commit e6e559fb has written the fixtures, each after a failover. The
//! servers under Sentinels were stopped, and the nodes of the cluster were killed.

use super::ON;
use crate::support::cluster::{Up, cli};
use crate::support::lossless_tools::lossless;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use testkit::client::Client;
use testkit::{Outcome, TestDir, holdfast_command, ports};

/// Every file below a directory, with its content.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

/// Copies a fixture whose ports begin at `old` to reserved ports. Returns the first of these.
fn copy(name: &str, old: u16, dir: &TestDir) -> u16 {
    let fixture =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/up-e6e559fb").join(name);
    let first = ports::reserve_range(10);
    let moved = |text: &str| {
        let mut text = text.to_string();
        // The ports of the servers, of their cluster bus, and of the Sentinels.
        for offset in (0..6).flat_map(|node| [node, node + 10_000, node + 20_000]) {
            for before in ["/", "-", ":", " ", "@"] {
                let [from, to] = [old, first].map(|port| format!("{before}{}", port + offset));
                text = text.replace(&from, &to);
            }
        }
        text
    };
    for (path, mut content) in files(&fixture) {
        let relative = format!("/{}", path.strip_prefix(&fixture).unwrap().display());
        if relative.ends_with(".conf") {
            // The checksum covers the ports.
            let text = moved(&String::from_utf8(content).unwrap());
            content = text.replace("#+ checksum", "# checksum").into_bytes();
        }
        let path = dir.data().join(&moved(&relative)[1..]);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    first
}

#[test]
fn up_resumes_a_cluster_as_a_deployment() {
    let dir = TestDir::new();
    let port = copy("cluster", 7311, &dir);
    let up = Up::spawn_as_given(dir, port, &[]).ready();
    lossless("wait", port, ON);
    assert_eq!(Client::connect(port).info("deployment_name"), "local");
    for (key, value) in [("a", "a\n"), ("b", "b\n"), ("c", "c\n"), ("counter", "2\n")] {
        assert_eq!(up.query(0, &["-c", "get", key]), value);
    }
}

#[test]
fn up_resumes_servers_whose_witnesses_were_sentinels() {
    let dir = TestDir::new();
    let port = copy("sentinel", 7301, &dir);
    let _up = Up::spawn(dir, port, &["--sentinel"]).ready();
    lossless("wait", port, ON);
    for port in port..port + 3 {
        assert_ne!(Client::connect(port).info("deployment_id"), "");
        assert_eq!(cli(port, &["mget", "before", "counter"]), "1\n2\n");
    }
}

#[test]
fn a_server_without_the_directives_refuses_to_start_and_changes_no_file() {
    let dir = TestDir::new();
    let port = copy("sentinel", 7301, &dir);
    let before = files(&dir.data());
    // A replica and the primary, with and without the saved `lossless yes`.
    for (port, config) in
        [port, port + 2].into_iter().flat_map(|port| [(port, true), (port, false)])
    {
        let mut command = holdfast_command(&["server"]);
        command.args(config.then_some("server.conf")).args(["--port", &port.to_string()]);
        command.args(["--logfile", ""]).current_dir(dir.data().join(port.to_string()));
        let text = Outcome::of(&mut command).assert_code(1).text();
        assert!(text.contains("lossless mode now exists only in a deployment"), "{text}");
    }
    assert!(files(&dir.data()) == before);
}
