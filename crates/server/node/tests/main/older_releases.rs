//! A server refuses the requests of peers that are older than the previous release.

use crate::deployment::{Deployment, ip};
use machine::Span;
use wire::release::TOO_OLD;

#[test]
fn a_replica_with_data_and_no_claim_gets_no_snapshot() {
    let mut d = Deployment::new(1, 1);
    let id = "a".repeat(40);
    assert_eq!(d.ask(0, &format!("REPLCONF capa holdfast capa at:{id}:7")), "OK");
    for request in [&format!("PSYNC {id} 8"), "SYNC"] {
        let reply = d.ask(0, request);
        assert!(reply.ends_with(TOO_OLD), "{request}: {reply}");
    }
}

#[test]
fn a_manager_whose_report_has_no_settings_gets_no_report() {
    let mut d = Deployment::with(1, 3, |config| {
        let peers = [0, 1, 2].map(|server| format!("{}:6379", ip(server))).join(" ");
        config.apply("deployment-name", &["shop"]).expect("a valid name");
        config.apply("deployment-peers", &[&peers]).expect("valid peers");
    });
    d.world.run_for(Span::secs(5));
    let current = d.ask(1, "DEPLOYMENT REPORT");
    let without_settings = current.lines().filter(|line| !line.starts_with("settings:"));
    let older = Vec::from_iter(without_settings).join("\n");
    for (report, is_refused) in [(&current, false), (&older, true)] {
        let words = ["DEPLOYMENT", "REPORT", report, "ok", "", "", "0"];
        let reply = d.ask_words(0, &words.map(str::as_bytes));
        assert_eq!(reply.ends_with(TOO_OLD), is_refused, "{reply}");
    }
}
