//! `holdfast mirror` with a source that cannot be a standby.

use crate::support::backup::at;
use testkit::{Outcome, Program, Server, ServerOptions, TestDir, holdfast_command};

#[test]
fn a_forced_switch_does_not_claim_that_no_write_was_lost() {
    for program in [Program::Redis, Program::Redis62] {
        let source = ServerOptions::new(program).no_sync_delay().start();
        let (target, dir) = (Server::with(&["--standby", "yes"]), TestDir::new());
        let (from, to) = (at(source.port), at(target.port));
        let mut command = holdfast_command(&["mirror", &from, &to, "--dir"]);
        command.arg(dir.file("spool"));
        let mut mirror = dir.spawn(command);
        mirror.wait_for_log("The target has").expect("a copy");
        source.client().ok("SET key 1");
        let mut switch = holdfast_command(&["mirror", "switch", &from, &to]);
        Outcome::of(&mut switch).assert_code(1);
        let said = Outcome::of(switch.arg("--force")).assert_code(0).text();
        assert!(said.contains("The source still accepts writes"), "{said}");
        assert!(!said.contains("No write was lost"), "{said}");
        assert_eq!(target.client().line("INCR key"), ":2");
    }
}
