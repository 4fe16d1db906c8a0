//! Procedures by which an operator replaces a shard's data on purpose: FLUSHALL and a restore.
//!
//! Each leaves a marker key in a known state. Where nothing may be lost, the marker must keep that
//! state through all later faults: recovery must not undo what an operator did.

use crate::deployment::{Deployment, Outcome};
use crate::lossless::Lossless;
use machine::Span;
use sim::local_client::show;
use std::collections::BTreeMap;
use wire::slot::slot;

/// Long enough for the answers to clients' last requests.
const DRAIN: Span = Span::secs(1);
/// How long replicas may take to resynchronize.
const RESYNC: Span = Span::secs(30);
const DUMP: &str = "dump.rdb";
/// How [`show`] prints a key that does not exist.
const ABSENT: &str = "(null)";

/// The values that the marker keys must have, by slot.
#[derive(Default)]
pub(crate) struct Operator {
    markers: BTreeMap<u16, &'static str>,
}

impl Operator {
    /// FLUSHALL on the primary of `slot`. With `replica_away`, one replica misses more than the
    /// backlog holds, and is then offered an empty snapshot.
    pub(crate) fn flush(
        &mut self,
        d: &mut Deployment,
        slot: u16,
        replica_away: bool,
    ) -> Outcome<()> {
        self.perform(d, slot, ABSENT, |d, primary| {
            d.expect_ok(primary, &format!("SET {} flushed", marker(slot)))?;
            let tags = d.tags_at_risk(primary);
            d.if_lossless(|lossless, now| lossless.begin_replacing(tags, now));
            let needed = d.shape.lossless.as_ref().map_or(0, |spec| spec.min_replicas);
            let away = d.replicas(primary).get(needed).copied().filter(|_| replica_away);
            let Some(replica) = away else { return d.expect_ok(primary, "FLUSHALL") };
            d.run(Span::millis(100))?;
            d.pause(replica);
            d.world.reset(d.servers[primary].host, d.servers[replica].host);
            let filler = "x".repeat(2 * d.shape.settings.backlog as usize + (128 << 10));
            let filled = d.expect_ok(primary, &format!("SET {} {filler}", marker(slot)));
            let flushed = filled.and_then(|()| d.expect_ok(primary, "FLUSHALL"));
            d.run(Span::millis(200))?;
            d.resume(replica);
            flushed
        })
    }

    /// The restore procedure of the manual, on the primary of `slot`, which is down for `downtime`.
    pub(crate) fn restore(&mut self, d: &mut Deployment, slot: u16, downtime: Span) -> Outcome<()> {
        self.perform(d, slot, "backup", |d, primary| {
            let host = d.servers[primary].host;
            d.expect_ok(primary, &format!("SET {} backup", marker(slot)))?;
            if d.expect_ok(primary, "SAVE").is_err() {
                // A save point may have started a background save.
                d.run(Span::millis(300))?;
                d.expect_ok(primary, "SAVE")?;
            }
            let backup = d.world.file(host, DUMP).ok_or("SAVE left no file")?.to_vec();
            d.expect_ok(primary, &format!("SET {} newer", marker(slot)))?;
            let replicas = d.replicas(primary);
            let restored = set_no_failover(d, &replicas, true).and_then(|()| {
                // On SIGTERM, a member of a deployment would hand its role over.
                let stopped =
                    if d.lossless.is_some() { d.shut_down(primary) } else { d.terminate(primary) };
                d.kill(primary);
                if d.lossless.is_some() {
                    d.lose_data(primary);
                }
                d.world.write_file(host, DUMP, &backup);
                d.run(downtime)?;
                d.restart(primary);
                d.if_lossless(|lossless, now| lossless.confirm_restore(primary, now));
                stopped?;
                d.wait("the restored primary serves", RESYNC, |d| d.writer(slot) == Some(primary))?;
                d.wait("its replicas have resynchronized", RESYNC, Deployment::is_healthy)
            });
            let resumed =
                set_no_failover(d, &replicas, d.shape.settings.tuning.replica_no_failover);
            restored.and(resumed)
        })
    }

    /// Runs a procedure while clients rest, so that the checkers know which writes it discards.
    fn perform(
        &mut self,
        d: &mut Deployment,
        slot: u16,
        expected: &'static str,
        procedure: impl FnOnce(&mut Deployment, usize) -> Outcome<()>,
    ) -> Outcome<()> {
        d.journal.borrow_mut().writes_paused = true;
        d.run(DRAIN)?;
        let done = d.expect_writer(slot).and_then(|primary| procedure(d, primary));
        d.invariants.acknowledged.forget();
        d.if_lossless(Lossless::end_replacing);
        if d.invariants.acknowledged.strict {
            done?;
            d.run(DRAIN)?;
            d.wait("it is whole after the procedure", RESYNC, Deployment::is_healthy)?;
            self.markers.insert(slot, expected);
        } else if let Err(why) = done {
            // Other faults are under way. An invariant that broke meanwhile is reported again.
            d.world.note(&format!("the operator gives up: {why}"));
        }
        d.journal.borrow_mut().writes_paused = false;
        Ok(())
    }

    /// Compares the markers on the primaries and their replicas, once the cluster is at rest.
    pub(crate) fn check(&self, d: &mut Deployment) -> Outcome<()> {
        for (slot, expected) in &self.markers {
            let primary = d.expect_writer(*slot)?;
            for server in d.replicas(primary).into_iter().chain([primary]) {
                let found = show(&d.expect_reply(server, &format!("GET {}", marker(*slot)))?);
                if found != *expected {
                    return Err(format!("the marker at {server} is {found:.20}, not {expected}"));
                }
            }
        }
        Ok(())
    }
}

/// The name of a key in this slot.
fn marker(wanted: u16) -> String {
    let mut names = (0u32..).map(|number| format!("marker{number}"));
    names.find(|name| slot(name.as_bytes()) == wanted).unwrap_or_default()
}

/// Tells every one of these servers, also after an error.
fn set_no_failover(d: &mut Deployment, servers: &[usize], on: bool) -> Outcome<()> {
    let words = format!("CONFIG SET cluster-replica-no-failover {}", if on { "yes" } else { "no" });
    let outcomes: Vec<_> = servers.iter().map(|server| d.expect_ok(*server, &words)).collect();
    outcomes.into_iter().collect()
}
