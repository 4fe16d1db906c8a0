//! Decisions that need a particular order of answers.

use super::*;
use crate::data_term::DataTerm;
use crate::facts::Identity;
use crate::id::{Term, WitnessId};
use crate::links::Requester;
use crate::message::{Reply, Request};
use crate::rule::{REMOVED, Rule};
use crate::witness::Witness;
use machine::ConnId;

const WITNESSES: &str = "1@w:1,2@w:2,3@w:3";
const REPLICA: Role<'_> =
    Role::Replica { primary: "h:1", is_linked: false, is_invited: false, watches_lease: false };

fn record(position: &str, members: &str) -> Record {
    Record::parse(&format!("a {position} on {members} {WITNESSES} -")).unwrap()
}

/// Advances copy 2, a replica at `h:2`.
fn advance(protocol: &mut Protocol) -> Option<Event> {
    advance_as(protocol, REPLICA, Instant(1))
}

fn advance_as(protocol: &mut Protocol, role: Role<'_>, now: Instant) -> Option<Event> {
    let identity = Identity::new(Address::parse("h:2").unwrap(), None).unwrap();
    protocol.advance(&Facts::idle(&identity, CopyId(2), role, 0), now)
}

fn answer(protocol: &mut Protocol, witness: u16, record: Record) {
    let promised = record.term;
    answer_at(protocol, witness, record, promised, Instant(1));
}

fn answer_at(protocol: &mut Protocol, witness: u16, record: Record, promised: Term, now: Instant) {
    let address = Address::new("w", witness).unwrap();
    assert!(protocol.next_request(&address, now).is_some());
    let reply = Reply {
        witness: WitnessId(witness.into()),
        is_accepted: true,
        promised,
        lease_left: Span::secs(1),
        record: Some(record),
        attendance: None,
    };
    protocol.on_reply(&address, reply, now);
}

#[test]
fn a_replica_finds_its_shard_although_the_fastest_witness_has_only_the_first_record() {
    let mut protocol = Protocol::new(None, Vec::new(), 1);
    protocol.configure((1..=3).filter_map(|port| Address::new("w", port)).collect());
    protocol.stand(Motive::PrimaryFailed, Instant(1));
    for (witness, held) in [(1, record("1.1 0", "1@h:1")), (2, record("1.1 1", "1@h:1,2@h:2"))] {
        assert_eq!(advance(&mut protocol), None);
        answer(&mut protocol, witness, held);
    }
    assert_eq!(advance(&mut protocol), None);
    assert!(protocol.is_listed(CopyId(2)));
}

#[test]
fn an_empty_shard_is_not_taken_from_a_successor() {
    let (own, successors) = (record("1.1 1", "9@h:2,1@h:1"), record("2.1 1", "1@h:1"));
    let mut protocol = Protocol::new(Some(own), Vec::new(), 1);
    protocol.stand(Motive::Empty, Instant(1));
    advance(&mut protocol);
    (1..=3).for_each(|witness| answer(&mut protocol, witness, successors.clone()));
    let refusal = Event::NotElected(Motive::Empty, Failure::NotInSync);
    assert_eq!(advance(&mut protocol), Some(refusal));
}

#[test]
fn a_primary_that_has_been_elected_again_is_not_deposed_for_its_earlier_failure() {
    let (old, new) = (record("1.1 1", "1@h:1,2@h:2"), record("2.1 1", "1@h:1,2@h:2"));
    let identity = Identity::new(Address::parse("h:2").unwrap(), None).unwrap();
    let cases = [(&old, None, false), (&new, None, true), (&old, Some(Rule::Reelected), true)];
    let motives = [Motive::PrimaryFailed, Motive::Requested];
    for (motive, (data, rule, deposes)) in
        motives.into_iter().flat_map(|motive| cases.map(|case| (motive, case)))
    {
        REMOVED.set(rule);
        let data_term = Some(DataTerm::of(data));
        let facts = Facts { data_term, ..Facts::idle(&identity, CopyId(2), REPLICA, 0) };
        let mut protocol = Protocol::new(Some(old.clone()), Vec::new(), 1);
        protocol.stand(motive, Instant(1));
        protocol.advance(&facts, Instant(1));
        (1..=3).for_each(|witness| answer(&mut protocol, witness, new.clone()));
        protocol.advance(&facts, Instant(1));
        assert_eq!(protocol.election().and_then(Election::term).is_some(), deposes);
    }
}

#[test]
fn a_last_choice_yields_to_a_rival_but_not_to_its_own_earlier_election() {
    for is_own in [true, false] {
        let old = record("1.1 1", "1@h:1,2@h:2");
        let mut protocol = Protocol::new(Some(old.clone()), Vec::new(), 1);
        protocol.stand(Motive::Requested, Instant(1));
        advance(&mut protocol);
        (1..=3).for_each(|witness| answer(&mut protocol, witness, old.clone()));
        advance(&mut protocol);
        let own = protocol.election().and_then(Election::term).unwrap();

        let now = Instant(1) + Span::millis(10);
        protocol.stand(Motive::PrimaryFailed, now);
        protocol.yield_to_rivals();
        advance_as(&mut protocol, REPLICA, now);
        let promised = if is_own { own } else { Term { number: own.number + 1, ..own } };
        (1..=3).for_each(|witness| answer_at(&mut protocol, witness, old.clone(), promised, now));
        advance_as(&mut protocol, REPLICA, now);
        assert_eq!(protocol.election().and_then(Election::term).is_some(), is_own);
    }
}

#[test]
fn only_a_founder_can_know_that_its_shard_is_empty() {
    for (former, is_founder) in [("-", true), ("h:2", true), ("h:2,h:3", false)] {
        let former = former.split(',').filter(|name| *name != "-").map(String::from).collect();
        let own = Record { former, ..record("2.1 1", "9@h:2,1@h:1") };
        let mut protocol = Protocol::new(Some(own.clone()), Vec::new(), 1);
        protocol.stand(Motive::Empty, Instant(1));
        advance(&mut protocol);
        (1..=3).for_each(|witness| answer(&mut protocol, witness, own.clone()));
        // An eligible copy gets as far as the lease that these witnesses report.
        let failure = if is_founder { Failure::Superseded } else { Failure::NotInSync };
        assert_eq!(advance(&mut protocol), Some(Event::NotElected(Motive::Empty, failure)));
    }
}

#[test]
fn a_record_from_the_primary_overrules_earlier_answers() {
    let (old, new) = (record("1.1 1", "2@h:2,1@h:1"), record("2.1 1", "1@h:1"));
    let mut protocol = Protocol::new(Some(old.clone()), Vec::new(), 1);
    advance(&mut protocol);
    for (witness, held) in [(1, &old), (2, &old), (3, &new)] {
        answer(&mut protocol, witness, held.clone());
    }
    assert!(protocol.is_listed(CopyId(2)));
    protocol.learn(new);
    assert!(!protocol.is_listed(CopyId(2)));
}

/// Lets the witnesses answer the requests that are due.
fn exchange(protocol: &mut Protocol, witnesses: &mut [Witness], now: Instant) {
    for (witness, port) in witnesses.iter_mut().zip(1..) {
        let address = Address::new("w", port).unwrap();
        if let Some(request) = protocol.next_request(&address, now) {
            let (reply, _) = witness.handle(ConnId(2), &request, now).unwrap();
            protocol.on_reply(&address, reply, now);
        }
    }
}

#[test]
fn a_replica_that_completes_a_disabling_knows_whether_it_was_in_sync() {
    for (members, was_in_sync) in [("1@h:1,2@h:2", true), ("1@h:1", false)] {
        let last = Record { is_enabled: false, ..record("1.1 2", members) };
        let mut witnesses = [1, 2, 3].map(|id| Witness::new(WitnessId(id)));
        for witness in &mut witnesses {
            witness.handle(ConnId(1), &Request::Store(last.clone(), Span(0)), Instant(1));
        }
        let mut protocol = Protocol::new(Some(record("1.1 1", members)), Vec::new(), 1);
        protocol.stand(Motive::PrimaryFailed, Instant(1));
        let event = (0..4000).map(|millis| Instant(1) + Span::millis(millis)).find_map(|now| {
            exchange(&mut protocol, &mut witnesses, now);
            advance_as(&mut protocol, REPLICA, now)
        });
        assert_eq!(event, Some(Event::Disabled { was_in_sync }));
    }
}

#[test]
fn a_primary_is_not_replaced_by_a_copy_that_only_disables_the_shard() {
    for is_enabled in [true, false] {
        let own = record("1.1 1", "2@h:2,1@h:1");
        let mut protocol = Protocol::new(Some(own.clone()), Vec::new(), 1);
        advance_as(&mut protocol, Role::Primary, Instant(1));
        answer(&mut protocol, 1, own);
        answer(&mut protocol, 2, Record { is_enabled, ..record("2.1 1", "1@h:1") });
        let event = advance_as(&mut protocol, Role::Primary, Instant(1));
        assert_eq!(matches!(event, Some(Event::Replaced(_))), is_enabled, "{event:?}");
    }
}

/// Runs against real witnesses, a millisecond at a time, until the copy is elected.
fn await_election(
    protocol: &mut Protocol,
    role: Role<'_>,
    witnesses: &mut [Witness],
    from: Instant,
) -> Instant {
    let mut times = (0..4000).map(|millis| from + Span::millis(millis));
    let elected = times.find(|&now| {
        exchange(protocol, witnesses, now);
        matches!(advance_as(protocol, role, now), Some(Event::Elected(_)))
    });
    elected.expect("it is elected")
}

#[test]
fn the_promise_of_a_rival_that_has_given_up_does_not_block_the_winner() {
    for (motive, has_rivals) in [(Motive::Lapse, true), (Motive::Requested, false)] {
        let old = record("1.1 1", "1@h:1,2@h:2,3@h:3");
        let mut witnesses = [1, 2, 3].map(|id| Witness::new(WitnessId(id)));
        for witness in &mut witnesses {
            witness.handle(ConnId(1), &Request::Store(old.clone(), Span(0)), Instant(1));
        }
        let mut protocol = Protocol::new(Some(old.clone()), Vec::new(), 1);
        protocol.stand(motive, Instant(1));
        let won = await_election(&mut protocol, REPLICA, &mut witnesses, Instant(1));
        for witness in &mut witnesses {
            witness.handle(
                ConnId(3),
                &Request::Promise(old.shard, Term { number: 3, nonce: 1 }),
                won,
            );
        }
        let wait = await_election(&mut protocol, Role::Primary, &mut witnesses, won).since(won);
        let expected =
            if has_rivals { RANK_DELAY..Span::millis(500) } else { ELECTION_TIME..Span::secs(2) };
        assert!(expected.contains(&wait), "{motive:?}: {wait:?}");
    }
}

#[test]
fn a_replica_does_not_stand_against_a_sibling_that_is_storing_its_record() {
    let (old, new) = (record("1.1 1", "1@h:1,3@h:3,2@h:2"), record("2.1 1", "3@h:3,2@h:2"));
    let role =
        Role::Replica { primary: "h:1", is_linked: true, is_invited: false, watches_lease: true };
    let mut protocol = Protocol::new(Some(old.clone()), Vec::new(), 1);
    let mut witnesses = [1, 2, 3].map(|id| Witness::new(WitnessId(id)));
    for witness in &mut witnesses {
        witness.handle(ConnId(1), &Request::Store(old.clone(), Span(0)), Instant(1));
    }
    witnesses[0].handle(ConnId(3), &Request::Store(new, Span(0)), Instant(1));
    let elected = await_election(&mut protocol, role, &mut witnesses, Instant(1));
    // The first second does not count as a lapse, because the witnesses are new to this replica.
    assert!(elected.since(Instant(1)) >= Span(Span::secs(1).0 + ELECTION_TIME.0), "{elected:?}");
}
