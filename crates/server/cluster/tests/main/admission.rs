//! The bus of a deployment admits only the nodes that know one of its passwords.

use crate::rig::{Rig, SECOND, TIMEOUT, config, ip};
use cluster::message::{Message, ToCluster};
use cluster::{BusAccess, Config};
use machine::Span;
use sha2::{Digest as _, Sha256};
use sim::local_client::{ClientQueue, LocalClient};
use std::cell::RefCell;
use std::rc::Rc;
use wire::bus::{Body, Header, HoldfastFields, Packet, SlotSet, encode, flag, own_flag};

const KEY: u8 = 1;
const OTHER_KEY: u8 = 2;
/// The replica of server 2, which the tests take out of the deployment.
const OUTSIDER: usize = 5;

fn set_keys(rig: &mut Rig, index: usize, own: &[u8], accepted: &[u8], awaits_adoption: bool) {
    let own_passwords = own.iter().map(|byte| vec![*byte]).collect();
    let accepted_keys = accepted.iter().map(|byte| Sha256::digest([*byte]).into()).collect();
    let access = BusAccess { own_passwords, accepted_keys, awaits_adoption };
    rig.send(index, ToCluster::Access(access));
}

fn declare(rig: &mut Rig, index: usize) {
    let config = Config { is_declared: true, ..config(TIMEOUT) };
    rig.send(index, ToCluster::Settings(Box::new(config)));
}

fn is_disturbed(rig: &Rig) -> bool {
    !rig.is_settled() || !(0..6).all(|index| rig.has_met(index, 6))
}

/// Declares the first `members` servers of a running manual cluster one by one, and adopts them.
fn adopted(seed: u64, members: usize) -> Rig {
    let mut rig = Rig::running(seed);
    (0..members).for_each(|index| set_keys(&mut rig, index, &[KEY], &[KEY], true));
    for index in 0..members {
        declare(&mut rig, index);
        assert!(!rig.until(Span::millis(200), is_disturbed), "seed {seed}");
    }
    (0..members).for_each(|index| set_keys(&mut rig, index, &[KEY], &[KEY], false));
    rig
}

/// Publishes on one server, and returns the servers that receive the message.
fn receivers(rig: &mut Rig, from: usize) -> Vec<usize> {
    let message = Message { sharded: false, channel: b"news".into(), message: Vec::new() };
    rig.send(from, ToCluster::Messages(vec![message]));
    rig.run(Span::millis(200));
    (0..6).filter(|index| rig.servers[*index].seen.borrow_mut().messages.pop().is_some()).collect()
}

fn reconnect(rig: &mut Rig, index: usize) {
    for other in (0..6).filter(|other| *other != index) {
        rig.world.reset(rig.servers[index].host, rig.servers[other].host);
    }
    rig.run(SECOND);
}

#[test]
fn a_running_cluster_is_adopted_without_losing_a_link() {
    for seed in 0..4 {
        let mut rig = adopted(seed, 6);
        assert!(!rig.until(Span::millis(2 * TIMEOUT), is_disturbed), "seed {seed}");
        assert_eq!(receivers(&mut rig, 0), [1, 2, 3, 4, 5]);
        rig.kill(0);
        rig.wait("takeover", Span::millis(500), |rig| rig.writer(0) == Some(3));
    }
}

#[test]
fn a_known_node_without_the_password_neither_sends_nor_receives() {
    for keys in [&[][..], &[OTHER_KEY]] {
        let mut rig = adopted(1, OUTSIDER);
        set_keys(&mut rig, OUTSIDER, keys, keys, false);
        rig.run(Span::millis(100));
        for _ in 0..2 {
            assert_eq!(receivers(&mut rig, 0), [1, 2, 3, 4]);
            assert_eq!(receivers(&mut rig, OUTSIDER), []);
            reconnect(&mut rig, OUTSIDER);
        }
        rig.command(OUTSIDER, &["FAILOVER", "TAKEOVER"]);
        let owner = |rig: &Rig| rig.topology(0).owner(16383).map(|owner| owner.id.to_string());
        rig.world.run_for(Span::secs(5));
        assert_eq!(owner(&rig), Some(rig.id(2)));
        assert_eq!(rig.logged(0, "has not authenticated"), 1);
    }
}

#[test]
fn a_stranger_cannot_meet_a_server_that_has_not_joined_yet() {
    let mut rig = Rig::apart(1);
    rig.run(SECOND);
    set_keys(&mut rig, 0, &[KEY], &[KEY], true);
    declare(&mut rig, 0);
    rig.run(SECOND);
    rig.command(1, &["MEET", &ip(0).to_string(), "7000"]);
    assert!(!rig.until(Span::secs(5), |rig| rig.topology(0).nodes.len() > 1));
    // An operator of that server may still add it to a manual cluster.
    rig.command(0, &["MEET", &ip(2).to_string(), "7000"]);
    rig.wait("the handshake", Span::secs(5), |rig| rig.has_met(0, 2) && rig.has_met(2, 2));
}

#[test]
fn an_exemption_lasts_until_its_node_has_authenticated() {
    let mut rig = adopted(1, OUTSIDER);
    let id = rig.topology(OUTSIDER).me().id;
    (0..OUTSIDER).for_each(|index| rig.send(index, ToCluster::Exempt(id)));
    assert!(!rig.until(Span::millis(2 * TIMEOUT), is_disturbed));
    assert_eq!(receivers(&mut rig, OUTSIDER), [0, 1, 2, 3, 4]);
    for (keys, expected) in [(&[KEY][..], &[0, 1, 2, 3, 4][..]), (&[], &[])] {
        set_keys(&mut rig, OUTSIDER, keys, keys, false);
        rig.run(Span::millis(100));
        reconnect(&mut rig, OUTSIDER);
        assert_eq!(receivers(&mut rig, OUTSIDER), expected);
    }
}

#[test]
fn links_are_opened_at_every_step_of_a_password_rotation() {
    let mut rig = adopted(1, 6);
    let both = [KEY, OTHER_KEY];
    for (own, accepted) in [(KEY, &both[..]), (OTHER_KEY, &both), (OTHER_KEY, &[OTHER_KEY])] {
        for index in 0..6 {
            set_keys(&mut rig, index, &[own], accepted, false);
            reconnect(&mut rig, index);
            assert_eq!(receivers(&mut rig, index).len(), 5);
        }
    }
}

/// Sends server 0 a packet of an unknown Holdfast node with these flags.
fn send_as_stranger(rig: &mut Rig, flags: u32) {
    let header = Header {
        port: 7000,
        plain_port: 0,
        bus_port: 17000,
        current_epoch: 0,
        config_epoch: 0,
        offset: 0,
        sender: [b'a'; 40],
        slots: SlotSet::default(),
        primary: None,
        ip: String::new(),
        holdfast: Some(HoldfastFields { boot_id: 1, flags, ..HoldfastFields::default() }),
        flags: flag::PRIMARY,
        down: false,
        packet_flags: [0; 3],
    };
    let mut bytes = Vec::new();
    encode(&Packet { header, body: Body::Fail([b'b'; 40]) }, &mut bytes);
    let queue = ClientQueue { outgoing: [bytes].into(), ..ClientQueue::default() };
    let (queue, bus) = (Rc::new(RefCell::new(queue)), (ip(0), 17000).into());
    let host = rig.world.host("stranger", ip(9));
    rig.world.start(host, move |_| Box::new(LocalClient::on_demand(bus, Rc::clone(&queue))));
    rig.run(SECOND);
}

#[test]
fn a_node_that_is_older_than_the_previous_release_is_refused() {
    let older = own_flag::HANDOFF | own_flag::ATOMIC_MIGRATION;
    let previous = older | own_flag::WITNESS_FAILOVER;
    for (flags, is_refused) in [(older, true), (previous, false), (own_flag::AUTHENTICATES, false)]
    {
        let mut rig = Rig::apart(1);
        rig.run(SECOND);
        send_as_stranger(&mut rig, flags);
        let refusal = format!("{}:7000, which {}", ip(9), wire::release::TOO_OLD);
        assert_eq!(rig.logged(0, &refusal), usize::from(is_refused), "{flags}");
        assert_eq!(rig.logged(0, "FAIL message from unknown node"), usize::from(!is_refused));
    }
}
