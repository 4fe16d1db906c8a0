//! Reports the state of lossless mode in INFO, in error replies and in the log.

use super::{HeldReplies, LosslessMode, Taint};
use authority::mode::Supersession;
use cluster::NodeId;
use lossless::{Address, DataTerm, Member, Record, Sickness, Tenure, WitnessState};
use machine::{Instant, Level, Out};
use std::fmt::Display;

const UNCOMPARED: &str = "This node has started from its files, and waits for another in-sync \
    copy, which may have later writes. Start the other servers. If they are lost or cannot be \
    elected, run holdfast lossless recover";
const WITNESSES_CHANGED: &str = "The shard has other witnesses by now, and no majority of those \
    answers. Start them, or stop this server if it has been replaced";

/// The state of the node that the report depends on.
#[derive(Clone, Copy)]
pub(crate) struct InfoContext<'n> {
    pub(crate) held: &'n HeldReplies,
    pub(crate) is_primary: bool,
    /// It is a primary that needs the lease to serve.
    pub(crate) needs_lease: bool,
    /// The cluster nodes that recoveries have given up.
    pub(crate) given_up: &'n [NodeId],
    /// A restart without any files would not start an asynchronous primary.
    pub(crate) is_saved: bool,
    /// A replica that knows nothing of lossless mode could be promoted automatically.
    pub(crate) has_foreign_replica: bool,
    /// The shard fails over when the lease lapses.
    pub(crate) has_witness_failover: bool,
    pub(crate) is_disk_stalled: bool,
    pub(crate) min_replicas: usize,
    pub(crate) end: u64,
    pub(crate) data_term: Option<DataTerm>,
    pub(crate) now: Instant,
}

const OWN_DISK: &str = "Writes wait for this node's disk";
const RECOVER: &str = "Start one. If none has its data, run holdfast lossless recover, which sends \
                       LOSSLESS TAKEOVER to the best copy";

/// Why a server has stopped for good, and what the operator can do.
pub(crate) fn supersession_reason(cause: Supersession) -> &'static str {
    match cause {
        Supersession::Recovery => {
            "This server has been superseded by a recovery, and keeps its files. Run holdfast \
             lossless recover to add it again, or restart it in an empty directory"
        }
        Supersession::GivenUp => {
            "A recovery has removed this node from its cluster. It keeps its files. To add the \
             server again, restart it in an empty directory"
        }
        Supersession::Duplicate => {
            "Another running server has this server's node ID, because a directory was copied. \
             Keep this server's files, which may have later writes, and restart it in an empty \
             directory"
        }
    }
}

fn comma_separated(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

impl LosslessMode {
    /// Writes the INFO fields.
    pub(crate) fn info(&self, cx: &InfoContext<'_>, line: &mut dyn FnMut(&str, &dyn Display)) {
        let (state, reason) = self.state(cx);
        line("lossless", &state);
        if let Some(reason) = &reason {
            line("lossless_reason", reason);
        }
        if let Some(why) = self.exclusion() {
            line("lossless_excluded", &why);
        }
        self.generation_lines(cx, line);
        if state == "off" {
            return;
        }
        if let Some(sickness) = self.protocol.sickness() {
            line("lossless_sick", &sickness);
        }
        let record = self.protocol.record();
        if let Some(record) = record {
            line("lossless_shard", &record.shard);
            line("lossless_term", &record.term.number);
            let data_term = cx.data_term.and_then(|data_term| data_term.in_shard(record.shard));
            line("lossless_data_term", &data_term.map_or(0, |term| term.number));
            // In a cluster, the names are node IDs.
            if let Some(former) = record.former.first().and_then(|name| Address::parse(name)) {
                line(
                    "lossless_former",
                    &format_args!("ip={},port={}", former.host(), former.port()),
                );
            }
        }
        line("lossless_copy", &self.copy.id());
        line("lossless_in_sync", &u8::from(self.is_in_sync()));
        if self.protocol.is_uncompared() && self.is_in_sync() && !self.is_serving() {
            line("lossless_uncompared", &1);
        }
        line("lossless_serving", &u8::from(cx.is_primary && self.is_serving()));
        line("lossless_durable", &u8::from(self.copy.is_durable()));
        line("lossless_saved", &u8::from(cx.is_saved));
        line("lossless_witness_failover", &u8::from(cx.has_witness_failover));
        let members = record.map_or(&[][..], |record| &record.members);
        line("lossless_copies", &members.len());
        for (index, Member { copy, identity }) in members.iter().enumerate() {
            let (host, port) = (identity.address.host(), identity.address.port());
            line(
                &format!("lossless_copy{index}"),
                &format_args!("id={copy},ip={host},port={port}"),
            );
        }
        self.witness_lines(cx.now, line);
        let committed = self.tenure().and_then(Tenure::committed).filter(|_| cx.held.is_waiting());
        line(
            "lossless_uncommitted_bytes",
            &committed.map_or(0, |offset| cx.end.saturating_sub(offset)),
        );
        line("lossless_wait_ms", &cx.held.wait(cx.now).as_millis());
    }

    /// The fields that exist only after a recovery.
    fn generation_lines(&self, cx: &InfoContext<'_>, line: &mut dyn FnMut(&str, &dyn Display)) {
        if let Some(cause) = self.mode.supersession() {
            line("lossless_superseded", &cause.name());
        }
        if !cx.given_up.is_empty() {
            line("lossless_given_up", &comma_separated(cx.given_up));
        }
        let record = self.protocol.record().filter(|record| record.lineage.is_some());
        let Some(record) = record else { return };
        line("lossless_generation", &record.generation());
        line("lossless_supersedes", &comma_separated(record.superseded()));
        let mut superseded = record.superseded().iter();
        if let Some(term) = superseded.find_map(|shard| cx.data_term?.in_shard(*shard)) {
            line("lossless_earlier_data_term", &term.number);
        }
        // Until the shard has other witnesses, a recovery may have yet to reach these servers.
        let is_unfinished = record.witnesses().len() == 1;
        let earlier = record.former.iter().filter_map(|name| Address::parse(name));
        for (index, server) in earlier.filter(|_| is_unfinished).enumerate() {
            let fields = format_args!("ip={},port={}", server.host(), server.port());
            line(&format!("lossless_earlier_copy{index}"), &fields);
        }
    }

    /// Why this replica does not join the in-sync set, however well it keeps up.
    fn exclusion(&self) -> Option<String> {
        let tainted = |cause: Taint| {
            let next = "With replica-read-only yes and replica-ignore-maxmemory yes, it resyncs \
                        and joins";
            format!("It {}. {next}", cause.description())
        };
        let declined = "It is not a member of its primary's deployment. To add it, run holdfast \
                        lossless enable";
        if self.is_enrolled() {
            self.taint_cause().map(tainted)
        } else {
            self.upstream.has_declined().then(|| declined.into())
        }
    }

    fn witness_lines(&self, now: Instant, line: &mut dyn FnMut(&str, &dyn Display)) {
        let record = self.protocol.record();
        let witnesses = record.map_or(&[][..], Record::witnesses);
        let states: Vec<_> =
            witnesses.iter().map(|witness| self.protocol.witness_state(witness, now)).collect();
        line("lossless_witnesses", &witnesses.len());
        let reachable = states.iter().filter(|state| **state == WitnessState::Ok).count();
        line("lossless_witnesses_reachable", &reachable);
        if self.protocol.has_outdated_witnesses(self.copy.id(), now) {
            line("lossless_witnesses_outdated", &1);
        }
        for (index, (witness, state)) in witnesses.iter().zip(states).enumerate() {
            let (host, port) = (witness.address.host(), witness.address.port());
            let state = match state {
                WitnessState::Ok => "ok",
                WitnessState::Down => "down",
                WitnessState::Replaced => "replaced",
            };
            let fields = format_args!("ip={host},port={port},state={state}");
            line(&format!("lossless_witness{index}"), &fields);
        }
        let is_changing = self.tenure().is_some_and(Tenure::is_changing_witnesses)
            || record.is_some_and(|record| record.witness_sets.len() > 1);
        line("lossless_witness_change", &u8::from(is_changing));
    }

    /// The value of `lossless` in INFO, and the reason unless all is well.
    pub(crate) fn state(&self, cx: &InfoContext<'_>) -> (&'static str, Option<String>) {
        if let Some(cause) = self.mode.supersession() {
            return ("blocked", Some(supersession_reason(cause).into()));
        }
        let Some(record) = self.protocol.record() else {
            return match (cx.needs_lease, self.mode.is_lossless() && !cx.is_primary) {
                (true, _) => {
                    ("blocked", Some(self.explain("Founding the shard needs all witnesses")))
                }
                (false, true) => ("off", Some("The primary has not reported lossless mode".into())),
                (false, false) => ("off", None),
            };
        };
        let (state, reason) = if let Some(problem) = self.role_problem(cx) {
            problem
        } else if let Some(reason) =
            self.tenure().and_then(|tenure| self.commit_problem(tenure, cx))
        {
            ("blocked", reason)
        } else if cx.has_foreign_replica {
            ("unguarded", "A replica without lossless mode could be promoted".into())
        } else if record.members.len() == 1 {
            ("degraded", "Only the primary has every acknowledged write".into())
        } else {
            return ("ok", None);
        };
        (state, Some(reason))
    }

    /// Why the shard has no serving primary, as far as this node can tell.
    fn role_problem(&self, cx: &InfoContext<'_>) -> Option<(&'static str, String)> {
        let blocked = |reason: &str| Some(("blocked", self.explain(reason)));
        if cx.is_primary && self.is_serving() {
            None
        } else if !self.protocol.has_witness_majority(cx.now) {
            blocked("No majority of the witnesses answers")
        } else if self.protocol.has_outdated_witnesses(self.copy.id(), cx.now) {
            blocked(WITNESSES_CHANGED)
        } else if self.protocol.is_vacant() && !self.is_in_sync() {
            let record = self.protocol.record()?;
            let members = addresses(&record.members);
            Some(("lost", format!("No copy of the in-sync set ({members}) is serving. {RECOVER}")))
        } else if self.protocol.is_uncompared() && self.is_in_sync() {
            blocked(UNCOMPARED)
        } else if cx.is_primary {
            blocked("The witnesses have not confirmed this node as the primary")
        } else if self.upstream.is_asynchronous() {
            blocked("The primary is not in lossless mode. Run holdfast lossless enable")
        } else if self.protocol.is_vacant() {
            blocked("No primary is serving")
        } else {
            None
        }
    }

    /// Why a serving primary cannot commit writes.
    fn commit_problem(&self, tenure: &Tenure, cx: &InfoContext<'_>) -> Option<String> {
        let (responsive, needed) = (tenure.responsive_replicas(cx.now), cx.min_replicas);
        if responsive < needed {
            return Some(format!(
                "{responsive} in-sync replicas respond, and min-replicas-to-write is {needed}"
            ));
        }
        if cx.is_disk_stalled {
            return Some(OWN_DISK.into());
        }
        let offset = cx.held.awaited_offset().filter(|_| cx.held.is_stuck())?;
        let lagging: Vec<Member> = tenure.lagging(offset).cloned().collect();
        Some(self.explain(&match lagging[..] {
            [] => OWN_DISK.into(),
            _ => format!("Writes wait for {} or for its removal from the set", addresses(&lagging)),
        }))
    }

    /// Appends the errors of the witness connections and of the state file.
    pub(crate) fn explain(&self, reason: &str) -> String {
        let mut text = String::from(reason);
        for (address, why) in self.links.errors() {
            text += &format!("; witness {address}: {why}");
        }
        if let Some((file, why)) = self.file.as_ref().and_then(|file| Some((file, file.error()?))) {
            text += &format!("; cannot write '{}': {why}", file.path());
        }
        wire::words::one_line(&text).to_string()
    }

    /// Logs changes of the record, of health, and of the problem for which commands are rejected.
    pub(crate) fn log_changes(&mut self, problem: Option<String>, out: &mut Out) {
        let record = self.protocol.record();
        if record != self.logged_record.as_ref() {
            log_record(self.logged_record.as_ref(), record, out);
            self.logged_record = record.cloned();
        }
        match (&problem, &self.logged_problem) {
            (Some(reason), logged) if Some(reason) != logged.as_ref() => {
                out.log(Level::Warning, format_args!("Lossless mode has stopped writes: {reason}"));
            }
            (None, Some(_)) => {
                out.log(Level::Notice, format_args!("Lossless mode no longer stops writes"))
            }
            _ => {}
        }
        self.logged_problem = problem;
        let sickness = self.protocol.sickness();
        if std::mem::replace(&mut self.logged_sickness, sickness) != sickness {
            match sickness.map(Sickness::description) {
                Some(text) => out.log(Level::Warning, format_args!("This server {text}")),
                None => out.log(Level::Notice, format_args!("This server is healthy again")),
            }
        }
    }
}

fn log_record(old: Option<&Record>, new: Option<&Record>, out: &mut Out) {
    let Some(new) = new else {
        return out.log(
            Level::Warning,
            format_args!("Lossless mode is off: this node has left its shard"),
        );
    };
    let has_shrunk = old.is_some_and(|old| old.members.len() > new.members.len());
    let witnesses: Vec<String> =
        new.witnesses().iter().map(|witness| witness.address.to_string()).collect();
    out.log(
        if has_shrunk { Level::Warning } else { Level::Notice },
        format_args!(
            "Lossless shard {}, term {}: in sync are {}; the witnesses are {}",
            new.shard,
            new.term.number,
            addresses(&new.members),
            witnesses.join(", ")
        ),
    );
}

fn addresses(members: &[Member]) -> String {
    members.iter().map(|member| member.identity.address.to_string()).collect::<Vec<_>>().join(", ")
}
