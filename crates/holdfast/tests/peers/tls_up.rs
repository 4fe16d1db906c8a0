//! `holdfast up --tls`: the command that it prints connects, and nothing less does.

use crate::support::cluster::Up;
use std::process::Command;
use testkit::{Outcome, holdfast};

fn shell(line: &str) -> String {
    Outcome::with_input(Command::new("sh").args(["-c", line]), "").text()
}

#[test]
fn the_printed_command_connects_with_tls_and_the_password() {
    for options in [&["--tls", "--replicas", "0"][..], &["--tls", "--sentinel"]] {
        let mut up = Up::with(options);
        let line = up.process.wait_for_log("REDISCLI_AUTH=").unwrap();
        let printed = line[line.find("REDISCLI_AUTH=").unwrap()..].trim_end();
        let (password, arguments) = printed.split_once(" holdfast cli ").unwrap();
        let (ours, port) = (holdfast(), up.port);
        assert_eq!(shell(&format!("{password} {ours} cli {arguments} SET a 1")), "OK\n");
        assert_eq!(shell(&format!("{password} redis-cli {arguments} GET a")), "1\n");
        assert!(shell(&format!("{ours} cli {arguments} GET a")).contains("NOAUTH"));
        let plaintext = shell(&format!("{password} {ours} cli -p {port} GET a"));
        assert!(plaintext.contains("connect with --tls"), "{plaintext}");
    }
}
