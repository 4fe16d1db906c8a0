//! Each rule with and without it, on real witnesses whose answers arrive at once.

use crate::rule::REMOVED;
use crate::*;
use authority::mode::Supersession;
use machine::{ConnId, Instant, Span};

const RECORD: &str = "a 1.1 2 on 1@h:1@n1,2@h:2@n2 1@w:1,2@w:2,3@w:3 -";

struct Server {
    protocol: Protocol,
    identity: Identity,
    copy: CopyId,
    offset: u64,
    role: Role<'static>,
    is_loading: bool,
    has_saved_state: bool,
    shutdown_term: Option<Term>,
    disk: Disk,
    replicas: Vec<ReplicaProgress>,
    events: Vec<Event>,
}

struct Shard {
    witnesses: [Witness; 3],
    servers: Vec<Server>,
    now: Instant,
}

fn record() -> Record {
    Record::parse(RECORD).unwrap()
}

fn behind() -> Failure {
    Failure::Behind("n2".into())
}

impl Shard {
    fn without(rule: Option<Rule>) -> Self {
        REMOVED.set(rule);
        let witnesses = [1, 2, 3].map(|id| Witness::new(WitnessId(id)));
        Shard { witnesses, servers: Vec::new(), now: Instant(1) }.with_record(RECORD)
    }

    fn with_record(mut self, text: &str) -> Self {
        let request = Request::Store(Record::parse(text).unwrap(), Span(0));
        for witness in &mut self.witnesses {
            witness.handle(ConnId(0), &request, self.now);
        }
        self
    }

    /// Starts a process from the files of the record's primary (0) or replica (1).
    fn start(&mut self, member: usize, offset: u64) -> usize {
        let Member { copy, identity } = record().members[member].clone();
        let mut protocol = Protocol::new(Some(record()), Vec::new(), self.servers.len() as u64);
        protocol.doubt_copy();
        let replica = Role::Replica {
            primary: "n1",
            is_linked: false,
            is_invited: false,
            watches_lease: false,
        };
        let role = [Role::Primary, replica][member];
        let events = Vec::new();
        self.servers.push(Server {
            protocol,
            identity,
            copy,
            offset,
            role,
            is_loading: false,
            has_saved_state: true,
            shutdown_term: None,
            disk: Disk::default(),
            replicas: Vec::new(),
            events,
        });
        self.servers.len() - 1
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 10 {
            self.now = self.now + Span::millis(10);
            for (index, server) in self.servers.iter_mut().enumerate() {
                server.advance(self.now);
                server.exchange(ConnId(index as u32 + 1), &mut self.witnesses, self.now);
            }
        }
    }

    fn has_event(&self, server: usize, event: &Event) -> bool {
        self.servers[server].events.contains(event)
    }

    fn is_elected(&self, server: usize) -> bool {
        self.has_event(server, &Event::Elected(Motive::Vacancy))
    }
}

impl Server {
    fn advance(&mut self, now: Instant) {
        if self.is_loading {
            return self.protocol.announce_loading(Some(&self.identity), self.copy, false, now);
        }
        let facts = Facts {
            shutdown_term: self.shutdown_term,
            data_term: Some(DataTerm::of(&record())),
            acknowledged: self.has_saved_state.then_some(self.offset),
            disk: self.disk,
            replicas: &self.replicas,
            ..Facts::idle(&self.identity, self.copy, self.role, self.offset)
        };
        self.events.extend(self.protocol.advance(&facts, now));
    }

    fn exchange(&mut self, conn: ConnId, witnesses: &mut [Witness], now: Instant) {
        for (witness, port) in witnesses.iter_mut().zip(1..) {
            let address = Address::new("w", port).unwrap();
            let Some(request) = self.protocol.next_request(&address, now) else { continue };
            let (mut reply, _) = witness.handle(conn, &request, now).unwrap();
            let presence = self.protocol.presence().unwrap();
            reply.attendance = witness.attend(conn, record().shard, presence, now);
            self.protocol.on_reply(&address, reply, now);
        }
    }
}

#[test]
fn a_snapshot_waits_for_a_loading_replica_and_is_not_elected() {
    for rule in [None, Some(Rule::Compare)] {
        let mut shard = Shard::without(rule);
        let (restored, replica) = (shard.start(0, 10), shard.start(1, 99));
        shard.servers[replica].is_loading = true;
        shard.run(20_000);
        shard.servers[replica].is_loading = false;
        shard.run(2000);
        let refusal = Event::NotElected(Motive::Vacancy, behind());
        assert_eq!(shard.has_event(restored, &refusal), rule.is_none());
        assert_eq!(shard.is_elected(restored), rule.is_some());
    }
}

#[test]
fn a_snapshot_waits_for_a_minute_after_a_replica_was_last_present() {
    let mut shard = Shard::without(None);
    let restored = shard.start(0, 10);
    for is_loading in [true, false] {
        shard.run(55_000);
        let replica = shard.start(1, 99);
        shard.servers[replica].is_loading = is_loading;
        shard.run(1000);
        shard.servers.truncate(1);
    }
    assert!(shard.has_event(restored, &Event::NotElected(Motive::Vacancy, behind())));
    assert!(!shard.is_elected(restored));
}

#[test]
fn a_snapshot_waits_for_a_replica_that_has_more_and_cannot_be_elected_yet() {
    for rule in [None, Some(Rule::Compare)] {
        let mut shard = Shard::without(rule);
        let (replica, restored) = (shard.start(1, 99), shard.start(0, 10));
        shard.servers[replica].has_saved_state = false;
        shard.run(300_000);
        assert_eq!(shard.is_elected(restored), rule.is_some());
        shard.servers[replica].has_saved_state = true;
        shard.run(2000);
        let refusal = Event::NotElected(Motive::Vacancy, behind());
        assert_eq!(shard.has_event(restored, &refusal), rule.is_none());
    }
}

#[test]
fn a_member_that_has_lost_its_copy_id_is_awaited_only_if_it_has_more() {
    for (offset, is_elected) in [(10, true), (99, false)] {
        let mut shard = Shard::without(None);
        let (replica, restored) = (shard.start(1, offset), shard.start(0, 10));
        shard.servers[replica].copy = CopyId(7);
        shard.run(60_000);
        assert_eq!(shard.is_elected(restored), is_elected);
    }
}

#[test]
fn a_member_that_cannot_be_elected_still_shows_that_a_copy_is_current() {
    let mut shard = Shard::without(None);
    let (replica, primary) = (shard.start(1, 10), shard.start(0, 10));
    shard.servers[replica].has_saved_state = false;
    shard.run(8000);
    assert!(shard.is_elected(primary));
}

#[test]
fn one_comparison_suffices_although_a_third_member_has_unacknowledged_writes() {
    let three = "a 1.1 3 on 1@h:1@n1,2@h:2@n2,3@h:3@n3 1@w:1,2@w:2,3@w:3 -";
    let mut shard = Shard::without(None).with_record(three);
    let third = shard.start(1, 99);
    let Member { copy, identity } = Record::parse(three).unwrap().members[2].clone();
    let server = &mut shard.servers[third];
    (server.copy, server.identity, server.has_saved_state) = (copy, identity, false);
    shard.start(1, 10);
    let primary = shard.start(0, 10);
    shard.run(8000);
    assert!(shard.is_elected(primary));
}

#[test]
fn a_copy_that_was_found_to_be_behind_still_confirms_the_one_that_has_more() {
    let three = "a 1.1 3 on 1@h:1@n1,2@h:2@n2,3@h:3@n3 1@w:1,2@w:2,3@w:3 -";
    let mut shard = Shard::without(None).with_record(three);
    let (primary, replica) = (shard.start(0, 10), shard.start(1, 99));
    shard.run(2000);
    assert!(shard.has_event(primary, &Event::NotElected(Motive::Vacancy, behind())));
    shard.servers[primary].copy = CopyId(7);
    shard.run(2000);
    shard.servers[replica].protocol.stand(Motive::Lapse, shard.now);
    shard.run(2000);
    assert!(shard.has_event(replica, &Event::Elected(Motive::Lapse)));
}

#[test]
fn the_files_of_a_shutdown_before_the_last_term_are_not_elected_even_as_the_only_copy() {
    // The first record of a term may be from an election that the shutdown has interrupted.
    for (version, is_elected) in [(1, true), (2, false)] {
        let later = format!("a 2.1 {version} on 1@h:1@n1 1@w:1,2@w:2,3@w:3 n1");
        let mut shard = Shard::without(None).with_record(&later);
        let restored = shard.start(0, 10);
        shard.servers[restored].shutdown_term = Some(record().term);
        shard.run(3000);
        assert_eq!(shard.is_elected(restored), is_elected);
        let elected = shard.servers[restored].protocol.record().unwrap();
        assert_eq!(elected.may_lack_writes_of(DataTerm::of(&record()), 11), is_elected);
    }
}

#[test]
fn an_election_without_a_comparison_is_marked_in_the_record() {
    let data_term = DataTerm::of(&record());
    for is_replica_running in [true, false] {
        let mut shard = Shard::without(None);
        let primary = shard.start(0, 10);
        let motive = if is_replica_running {
            shard.start(1, 10);
            Motive::Vacancy
        } else {
            shard.run(300_000);
            assert!(!shard.is_elected(primary), "no timer ends the wait");
            let takeover = Motive::Takeover { is_forced: false };
            shard.servers[primary].protocol.stand(takeover, shard.now);
            takeover
        };
        shard.run(2000);
        assert!(shard.has_event(primary, &Event::Elected(motive)));
        let record = shard.servers[primary].protocol.record().unwrap();
        assert_eq!(record.may_lack_writes_of(data_term, 11), !is_replica_running);
        assert!(!record.may_lack_writes_of(data_term, 10));
    }
}

#[test]
fn a_clone_stops_and_does_not_depose_its_original() {
    for rule in [None, Some(Rule::OneProcess)] {
        let mut shard = Shard::without(rule);
        let original = shard.start(0, 10);
        shard.start(1, 10);
        shard.run(2000);
        let clone = shard.start(0, 10);
        shard.run(5000);
        let stop = Event::Superseded(Supersession::Duplicate);
        assert!(!shard.has_event(original, &stop));
        assert_eq!(shard.has_event(clone, &stop), rule.is_none());
        assert_eq!(shard.is_elected(clone), rule.is_some());
    }
}

#[test]
fn a_restart_after_a_power_loss_is_not_taken_for_a_clone() {
    let mut shard = Shard::without(None);
    let old = shard.start(0, 10);
    shard.start(1, 10);
    shard.run(2000);
    let new = shard.start(0, 10);
    shard.servers.remove(old);
    shard.run(4000);
    assert_eq!(shard.servers[new - 1].events, [Event::Elected(Motive::Vacancy)]);
}

#[test]
fn one_witness_of_a_later_generation_stops_the_old_shard() {
    for rule in [None, Some(Rule::Retire)] {
        let mut shard = Shard::without(rule);
        let (old, generation) = (record(), Generation { number: 1, nonce: 7 });
        let (keeper, own) = (old.members[1].clone(), old.witnesses()[1].clone());
        shard.witnesses[1].learn(&old.successor(generation, ShardId(0xb), keeper, own));
        shard.witnesses[1] = Witness::parse(shard.witnesses[1].to_string(), shard.now).unwrap();
        let returned = shard.start(0, 10);
        shard.servers[returned].shutdown_term = Some(old.term);
        shard.run(3000);
        let stop = Event::Superseded(Supersession::Recovery);
        assert_eq!(shard.has_event(returned, &stop), rule.is_none());
        assert_eq!(shard.is_elected(returned), rule.is_some());
    }
}

#[test]
fn the_end_of_a_slowdown_of_all_disks_causes_no_failover() {
    for rule in [None, Some(Rule::Ongoing)] {
        let mut shard = Shard::without(rule);
        let (primary, replica) = (shard.start(0, 10), shard.start(1, 10));
        shard.run(500);
        shard.servers[replica].role = Role::Replica {
            primary: "n1",
            is_linked: true,
            is_invited: false,
            watches_lease: true,
        };
        let Member { copy, identity } = record().members[1].clone();
        let (acknowledged, needs_snapshot, priority) = (Some(10), false, 100);
        let progress = ReplicaProgress {
            copy,
            process: None,
            identity,
            acknowledged,
            needs_snapshot,
            priority,
        };
        shard.servers[primary].replicas.push(progress);
        for time in (0..15_000).step_by(10) {
            // Each operation of the first 3 s takes 500 ms.
            let wait = Span::millis(if time < 3000 { time % 500 } else { 0 });
            shard.servers.iter_mut().for_each(|server| server.disk.wait = wait);
            shard.run(10);
            let now = shard.now;
            if let Some(request) = shard.servers[primary].protocol.next_replacement_request(now) {
                shard.servers[replica].protocol.on_replacement_request(request, now);
            }
        }
        assert_eq!(shard.has_event(replica, &Event::Elected(Motive::PrimarySick)), rule.is_some());
    }
}

#[test]
fn a_replica_replaces_a_sick_primary_only_if_its_own_disk_works() {
    for (rule, has_failed, is_elected) in
        [(None, false, true), (None, true, false), (Some(Rule::Healthier), true, true)]
    {
        let mut shard = Shard::without(rule);
        let (primary, replica) = (shard.start(0, 10), shard.start(1, 10));
        shard.run(500);
        shard.servers[primary].disk.has_failed = true;
        shard.servers[replica].disk.has_failed = has_failed;
        shard.servers[replica].role = Role::Replica {
            primary: "n1",
            is_linked: true,
            is_invited: false,
            watches_lease: true,
        };
        shard.run(10);
        let request = shard.servers[primary].protocol.next_replacement_request(shard.now).unwrap();
        shard.servers[replica].protocol.on_replacement_request(request, shard.now);
        shard.run(1500);
        assert_eq!(shard.has_event(replica, &Event::Elected(Motive::PrimarySick)), is_elected);
    }
}
