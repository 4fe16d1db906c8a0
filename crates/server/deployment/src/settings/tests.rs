//! Three servers that exchange settings when a test lets them.

use super::quorum::{Quorum, TRUST_TIME};
use super::*;
use crate::report;
use crate::report::Report;
use crate::rule::{REMOVED, Rule};
use lossless::{DeploymentId, ShardId, WitnessId, WitnessRef};
use machine::{Instant, Span};

#[derive(Default)]
struct Servers {
    applied: [Settings; 3],
    saved: [Settings; 3],
    has_full_disks: bool,
    now: Instant,
}

fn user(name: &str) -> Key {
    Key::User(name.into())
}

fn entry(value: Option<&[u8]>, version: Version) -> Entry {
    Entry {
        value: value.map(Vec::from),
        version,
        replaced: 0,
        replaced_here: Some(0),
        is_overruled: false,
    }
}

impl Servers {
    /// The first of the servers `among` exchanges its settings with the others. Returns their
    /// reports.
    fn exchange(&mut self, among: &[usize]) -> Vec<Report> {
        for &other in among {
            let theirs = self.applied[other].clone();
            self.applied[among[0]].merge(theirs);
        }
        let own = self.applied[among[0]].clone();
        for &other in among {
            self.applied[other].merge(own.clone());
            if !self.has_full_disks {
                self.saved[other] = self.applied[other].clone();
            }
        }
        among.iter().map(|number| self.report(*number)).collect()
    }

    fn report(&self, number: usize) -> Report {
        Report {
            node: number.to_string(),
            deployment: Some(DeploymentId(1)),
            shared: report::Shared {
                settings: self.applied[number].stamp(),
                saved_settings: self.saved[number].stamp(),
                ..Default::default()
            },
            ..Report::default()
        }
    }

    fn quorum<'r>(&self, reports: &'r [Report]) -> Quorum<'r> {
        let peers = reports[1..].iter().map(|report| (report, self.now));
        Quorum::new((&reports[0], self.now), peers, Some(3 - reports.len()), &[])
    }

    /// Deletes a user. Returns whether that is confirmed.
    fn delete(&mut self, name: &str, nonce: u64, among: &[usize]) -> bool {
        let mut proposal = Proposal::begin(&mut self.applied[among[0]], nonce, self.now);
        let mut reports: Vec<Report> = among.iter().map(|number| self.report(*number)).collect();
        loop {
            let quorum = self.quorum(&reports);
            let own = &mut self.applied[among[0]];
            match proposal.advance(own, &quorum, self.now) {
                Progress::Wait => self.now = self.now + Span::millis(10),
                Progress::Write(version) => {
                    own.write([(user(name), Some(entry(None, version)))]);
                    proposal.on_written(true, self.now);
                }
                ended => return ended == Progress::Confirmed,
            }
            reports = self.exchange(among);
        }
    }

    /// Whether a user is deleted once all servers have restarted and met.
    fn is_deleted(&mut self, name: &str) -> bool {
        self.applied = self.saved.clone();
        self.exchange(&[0, 1, 2]);
        self.applied.iter().all(|settings| settings.entries.contains_key(&user(name)))
    }
}

/// Runs a scenario that returns whether the guarantee has held, with and without a rule.
#[track_caller]
fn needs(rule: Rule, scenario: impl Fn(&mut Servers) -> bool) {
    assert!(scenario(&mut Servers::default()));
    REMOVED.set(Some(rule));
    assert!(!scenario(&mut Servers::default()), "{rule:?} is not needed");
    REMOVED.set(None);
}

#[test]
fn a_server_that_was_away_does_not_undo_a_confirmed_change() {
    needs(Rule::ReserveFirst, |servers| {
        assert!(servers.delete("first", 1, &[0, 1]));
        assert!(!servers.delete("alone", 9, &[2]));
        assert!(servers.delete("second", 2, &[2, 1]));
        servers.is_deleted("first") && servers.is_deleted("second")
    });
}

#[test]
fn a_confirmed_change_survives_a_restart_of_all_servers() {
    needs(Rule::SavedByMajority, |servers| {
        servers.has_full_disks = true;
        !servers.delete("app", 1, &[0, 1, 2]) || servers.is_deleted("app")
    });
}

#[test]
fn a_silent_server_has_stopped_trusting_its_users_when_a_revocation_is_confirmed() {
    needs(Rule::OutlastTrust, |servers| {
        let reports = servers.exchange(&[2, 0, 1]);
        let verified = servers.quorum(&reports).verified_at().expect("all agree");
        assert!(servers.delete("app", 1, &[0, 1]));
        for among in [&[2][..], &[2, 1]] {
            let reports: Vec<Report> = among.iter().map(|number| servers.report(*number)).collect();
            assert_eq!(servers.quorum(&reports).verified_at(), None);
        }
        servers.now > verified + TRUST_TIME
    });
}

#[test]
fn a_majority_of_replaced_servers_does_not_verify_its_users() {
    needs(Rule::CurrentWitnesses, |servers| {
        servers.quorum(&copies(servers)).verified_at().is_none()
    });
}

#[test]
fn a_shard_that_a_witness_knows_to_have_no_slots_verifies_no_users() {
    for is_serving in [false, true] {
        needs(Rule::ShardWithSlots, |servers| {
            let mut reports = copies(servers);
            let witnesses = ["0@a:1", "1@b:1", "2@c:1"].into_iter().filter_map(WitnessRef::parse);
            reports[0].lossless.current_witnesses = witnesses.filter(|_| !is_serving).collect();
            reports[0].lossless.is_serving = is_serving;
            reports[1].as_witness.slotless_shards = vec![ShardId(2)];
            assert!(servers.quorum(&reports).verified_at().is_some());
            reports[1].as_witness.slotless_shards.push(ShardId(1));
            servers.quorum(&reports).verified_at().is_none()
        });
    }
}

/// The reports of two servers that are copies and witnesses.
fn copies(servers: &Servers) -> [Report; 2] {
    [0, 1].map(|number| Report {
        lossless: report::Lossless { shard: Some(ShardId(1)), ..Default::default() },
        as_witness: report::AsWitness {
            witness: Some(WitnessId(number as u64)),
            ..Default::default()
        },
        ..servers.report(number)
    })
}

#[test]
fn users_are_verified_by_the_current_witnesses_or_together_with_a_serving_primary() {
    let servers = Servers::default();
    let mut reports = copies(&servers);
    for (witnesses, is_serving, is_verified) in [
        ("0@a:1 1@b:1 2@c:1", false, true),
        ("1@b:1 3@d:1 4@e:1", false, false),
        ("1@b:1 3@d:1 4@e:1", true, true),
    ] {
        reports[1].lossless.current_witnesses =
            witnesses.split(' ').filter_map(WitnessRef::parse).collect();
        reports[1].lossless.is_serving = is_serving;
        assert_eq!(servers.quorum(&reports).verified_at().is_some(), is_verified, "{witnesses}");
    }
}

#[test]
fn a_majority_of_spares_verifies_its_users_only_if_none_can_be_a_witness() {
    let servers = Servers::default();
    for (has_records, is_starting) in [(false, false), (true, false), (false, true)] {
        let reports = [
            servers.report(0),
            Report {
                as_witness: report::AsWitness { has_records, ..Default::default() },
                activity: report::Activity { is_starting, ..Default::default() },
                ..servers.report(1)
            },
        ];
        assert_eq!(servers.quorum(&reports).verified_at().is_none(), has_records || is_starting);
    }
}

#[test]
fn a_running_server_that_is_no_longer_a_peer_counts_as_silent() {
    let servers = Servers::default();
    let mut reports = [0, 1, 2].map(|number| servers.report(number));
    reports[2].run = "run".into();
    for (poller, is_silent) in [("2", false), ("run", false), ("3", true)] {
        reports[1].shared.pollers = vec![poller.into()];
        assert_eq!(servers.quorum(&reports).has_silent_member(), is_silent);
    }
}

#[test]
fn a_removed_replica_counts_as_silent_while_it_is_connected() {
    let servers = Servers::default();
    let mut reports = [0, 1, 2].map(|number| servers.report(number));
    reports[1].shared.has_silent_replica = true;
    assert!(servers.quorum(&reports).has_silent_member());
}

#[test]
fn a_forgotten_node_counts_as_silent_while_a_member_knows_it() {
    let servers = Servers::default();
    let mut reports = [0, 1, 2].map(|number| servers.report(number));
    for (known_nodes, is_silent) in [(3, false), (4, true)] {
        reports[1].cluster.known_nodes = known_nodes;
        assert_eq!(servers.quorum(&reports).has_silent_member(), is_silent);
    }
}

#[test]
fn two_changes_that_cannot_be_saved_do_not_overtake_each_other_without_a_pause() {
    let mut servers = Servers { has_full_disks: true, ..Servers::default() };
    let mut proposals =
        [0, 1].map(|own| Proposal::begin(&mut servers.applied[own], own as u64, servers.now));
    for _ in 0..1000 {
        for (own, proposal) in proposals.iter_mut().enumerate() {
            let reports = servers.exchange(&[own, 1 - own, 2]);
            let quorum = servers.quorum(&reports);
            let progress = proposal.advance(&mut servers.applied[own], &quorum, servers.now);
            assert_eq!(progress, Progress::Wait);
        }
        servers.now = servers.now + Span::millis(1);
    }
    assert!(servers.applied[0].stamp().reserved.number <= 20);
}

#[test]
fn only_the_latest_deleted_users_are_remembered_unless_a_file_has_them() {
    let mut settings = Settings::default();
    for number in 0..MAX_DELETED + 10 {
        let deleted = entry(None, settings.reserve(1));
        let entry = Entry { replaced: u64::from(number == 0), ..deleted };
        settings.write([(user(&number.to_string()), Some(entry))]);
    }
    let has = |name: &str| settings.entries.contains_key(&user(name));
    assert_eq!((settings.entries.len(), has("0"), has("9"), has("10")), (1001, true, false, true));
}

#[test]
fn any_bytes_survive_the_text_form_and_a_truncation_is_noticed() {
    let mut settings = Settings::default();
    settings.begin("a seed".into(), 5);
    let version = settings.reserve(0xab);
    settings.write([
        (Key::Directive("save".into()), Some(entry(Some(b""), version))),
        (Key::User(b"#\xff%".into()), Some(entry(Some(b"on ~a\r\nversion 9-9 9-9"), version))),
        (user("deleted"), Some(entry(None, version))),
    ]);
    let text = settings.to_string();
    assert_eq!(Settings::parse(text.as_bytes()), Ok(settings));
    assert!((0..text.len() - 3).all(|len| Settings::parse(&text.as_bytes()[..len]).is_err()));
}
