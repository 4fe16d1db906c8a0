//! Invariant: EVENTLOG GET shows every promotion that a process has logged, exactly once.
//!
//! The history's file is not fsynced, so a power failure may lose any event. The end of a process
//! loses only an event that it had no time or no disk space to write.

use crate::deployment::{Deployment, Outcome};
use machine::{Address, Span};
use sim::Entry;
use sim::local_client::show;
use wire::value::Value;

/// How long a slow disk takes at most to append an event.
const WRITE_TIME: Span = Span::secs(1);
/// How long after a full disk the file is written again.
const RETRY_TIME: Span = Span::secs(10);

/// The log lines that must have an event, each with the name of that event.
const LOGGED: [(&str, &str); 5] = [
    ("MASTER MODE enabled (cluster failover)", "promoted"),
    ("MASTER MODE enabled (user request)", "promoted"),
    ("MASTER MODE enabled (failover request", "promoted"),
    ("MASTER MODE enabled (elected by the witnesses)", "promoted"),
    ("+promoted-slave ", "failover"),
];

/// Checks all servers of a cluster.
pub(crate) fn promotions_are_recorded(deployment: &mut Deployment) -> Outcome<()> {
    for server in 0..deployment.servers.len() {
        let history = deployment.expect_reply(server, "EVENTLOG GET")?;
        check_history(deployment.world.transcript(), deployment.servers[server].node, &history)?;
    }
    Ok(())
}

/// Compares the history of a server or Sentinel with its log.
pub(crate) fn check_history(lines: &[Entry], process: Address, history: &Value) -> Outcome<()> {
    let Value::Array(events) = history else { return Err(format!("EVENTLOG GET: {history:?}")) };
    let is_promotion = |event: &&Value| {
        let Value::Array(fields) = event else { return false };
        fields.get(3).is_some_and(|name| LOGGED.iter().any(|(_, event)| show(name) == *event))
    };
    let recorded = events.iter().filter(is_promotion).count();
    let (kept, logged) = count_promotions(lines, process);
    if (kept..=logged).contains(&recorded) {
        return Ok(());
    }
    Err(format!(
        "machine {} has logged {logged} promotions, of which {kept} must be in its event history; \
         that has {recorded}",
        process.0
    ))
}

/// Returns how many promotions no fault can have removed from the history, and how many there were.
fn count_promotions(lines: &[Entry], process: Address) -> (usize, usize) {
    let prefix = format!("machine {} ", process.0);
    let host = lines.iter().find(|line| line.text.starts_with(&prefix)).map(|line| &line.host);
    let (mut kept, mut logged, mut writable_from) = (Vec::new(), 0, 0);
    for line in lines.iter().filter(|line| Some(&line.host) == host) {
        match (line.text.as_str(), line.text.strip_prefix(&prefix)) {
            ("the host crashes", _) => kept.clear(),
            ("the disk is full: true", _) => writable_from = u64::MAX,
            ("the disk is full: false", _) => writable_from = line.time + RETRY_TIME.0,
            (_, Some(text)) if text == "is killed" || text.starts_with("exits") => {
                kept.retain(|at| line.time.saturating_sub(writable_from.max(*at)) > WRITE_TIME.0);
            }
            (_, Some(text)) if LOGGED.iter().any(|(logged, _)| text.contains(logged)) => {
                kept.push(line.time);
                logged += 1;
            }
            _ => {}
        }
    }
    (kept.len(), logged)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> Deployment {
        let mut deployment = crate::scenario::formed("deployment seed=1");
        deployment.run(Span::secs(2)).unwrap();
        deployment
    }

    /// Waits until server 3, the replica of server 0, has written this text to its history.
    fn expect_event(deployment: &mut Deployment, text: &str) {
        let has_it = |d: &Deployment| {
            let file = d.world.file(d.servers[3].host, "events-7000.log").unwrap_or_default();
            String::from_utf8_lossy(file).contains(text)
        };
        deployment.wait(text, Span::secs(10), has_it).unwrap();
    }

    #[test]
    fn a_promotion_has_the_cause_of_the_failover() {
        for cause in ["crash", "restart", "timeout"] {
            let d = &mut cluster();
            if cause == "timeout" {
                d.pause(0)
            } else {
                d.kill(0)
            }
            if cause == "restart" {
                d.restart(0);
            }
            expect_event(d, &format!("promoted old-primary=10.0.0.1:7000 cause={cause} "));
        }
    }

    #[test]
    fn a_lost_election_is_recorded() {
        let d = &mut cluster();
        d.pause(0);
        d.pause(1);
        d.expect_ok(3, "CLUSTER FAILOVER FORCE").unwrap();
        expect_event(d, "aborted old-primary=10.0.0.1:7000 reason=\"1 of 2 required votes arrived");
        expect_event(d, "the manual failover timed out");
    }

    #[test]
    fn a_history_that_a_restart_has_lost_violates_the_invariant() {
        for (is_removed, is_full) in [(false, false), (true, false), (false, true)] {
            let d = &mut cluster();
            let host = d.servers[3].host;
            d.world.fill_disk(host, is_full);
            d.send(3, "CLUSTER FAILOVER TAKEOVER");
            d.run(Span::secs(3)).unwrap();
            d.world.fill_disk(host, false);
            d.run(Span::secs(12)).unwrap();
            d.kill(3);
            if is_removed {
                d.world.remove_file(host, "events-7000.log");
            }
            d.restart(3);
            d.wait("it is whole again", Span::secs(30), Deployment::is_healthy).unwrap();
            assert_eq!(promotions_are_recorded(d).is_err(), is_removed);
        }
    }
}
