//! The keyspace notifications of commands, compared with a table recorded from Redis.

use crate::support::harness::Store;
use crate::support::peer::Peer;
use std::collections::BTreeMap;
use std::path::Path;
use store::command::{Expired, handler};
use wire::command::flag;

const TABLE: &str = include_str!("events.txt");
const LETTERS: &str = "g$lshzxetdmn";

/// A line of the table: a command line and its events, with their classes.
fn split(line: &str) -> (&str, &str) {
    line.split_once(" -> ").unwrap_or((line, ""))
}

/// The arguments of a command line.
fn arguments(line: &str) -> Vec<Vec<u8>> {
    let argument = |word: &str| match word {
        "EMPTY" => Vec::new(),
        "PAYLOAD" => payload(),
        _ => word.into(),
    };
    line.split(' ').map(argument).collect()
}

/// The string "v" as DUMP gives it.
fn payload() -> Vec<u8> {
    let mut store = Store::new(false);
    store.line("set k v");
    store.dump(b"k")
}

/// Collects from Redis the notifications of the given classes for each line.
fn ask(peer: &mut Peer, classes: &str) -> Vec<Vec<String>> {
    let classes = format!("E{classes}");
    let mut say = |words: &[&[u8]]| {
        peer.send(words);
        peer.reply();
        peer.events()
    };
    say(&[b"config", b"set", b"notify-keyspace-events", classes.as_bytes()]);
    let mut events = Vec::new();
    for line in TABLE.lines() {
        events.push(match split(line).0 {
            "" => say(&[b"flushall"]),
            line if line.starts_with('#') => Vec::new(),
            line => say(&arguments(line).iter().map(Vec::as_slice).collect::<Vec<_>>()),
        });
    }
    events
}

/// Regenerates the table.
fn update() {
    let mut peer = Peer::start();
    let mut classes = BTreeMap::new();
    for letter in LETTERS.chars() {
        for event in ask(&mut peer, &letter.to_string()).concat() {
            let name = event.split(' ').next().unwrap_or_default().to_owned();
            let other = classes.insert(name, letter).filter(|other| *other != letter);
            assert_eq!(other, None, "{event} is of two classes");
        }
    }
    let mut table = String::new();
    for (line, events) in TABLE.lines().zip(ask(&mut peer, LETTERS)) {
        let class = |event: &String| classes[event.split(' ').next().unwrap_or_default()];
        let events: Vec<_> =
            events.iter().map(|event| format!("{}:{event}", class(event))).collect();
        let arrow = if events.is_empty() { "" } else { " -> " };
        table += &format!("{}{arrow}{}\n", split(line).0, events.join(", "));
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/main/events.txt");
    std::fs::write(path, table).expect("the table can be written");
}

#[test]
fn keyspace_notifications_match_redis() {
    if std::env::var_os("UPDATE").is_some() {
        return update();
    }
    let mut store = Store::new(false);
    for (number, line) in TABLE.lines().enumerate().filter(|(_, line)| !line.starts_with('#')) {
        let (command, expected) = split(line);
        match command {
            "" => store = Store::new(false),
            "debug sleep 0.01" => store.now += 10,
            _ => {
                let words = arguments(command);
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                let events = store.run(&words).events.join(", ");
                assert_eq!(events, expected, "line {}: {command}", number + 1);
            }
        }
    }
}

/// The DUMP payload and the expiry of each key, including those that have expired.
fn content(store: &mut Store) -> BTreeMap<(u32, String), (Vec<u8>, String)> {
    let (selected, mut content) = (store.db, BTreeMap::new());
    store.expired = Expired::Ignore;
    for db in 0..store.keyspace.databases() {
        store.db = db;
        let keys = store.show("keys *");
        for key in keys.trim_matches(['[', ']']).split_whitespace() {
            let value = (store.dump(key.as_bytes()), store.show(&format!("pexpiretime {key}")));
            content.insert((db, key.to_owned()), value);
        }
    }
    (store.db, store.expired) = (selected, Expired::Delete);
    content
}

/// The table has every command that writes, so it also serves to test the undo log.
#[test]
fn each_command_of_the_table_can_be_undone() {
    let (mut store, mut changes) = (Store::new(false), 0);
    for line in TABLE.lines().filter(|line| !line.starts_with('#')) {
        match split(line).0 {
            "" => store = Store::new(false),
            "debug sleep 0.01" => store.now += 10,
            command => {
                let words = arguments(command);
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                let before = content(&mut store);
                store.keyspace.record_undo(true);
                store.run(&words);
                changes += usize::from(content(&mut store) != before);
                assert!(store.keyspace.undo(usize::MAX));
                store.keyspace.take_undo_log();
                assert!(content(&mut store) == before, "{command}");
                store.run(&words);
            }
        }
    }
    assert!(changes > 200, "only {changes} commands have changed the data");
}

#[test]
fn a_replica_emits_no_expired_notification() {
    let mut store = Store::new(false);
    store.line("set k v px 1");
    store.now += 10;
    store.expired = Expired::Hide;
    assert_eq!(store.line("get k").events, ["m:keymiss k"]);
    store.expired = Expired::Ignore;
    assert_eq!(store.line("expire k 0").events, ["g:expire k"]);
    assert_eq!(store.line("del k").events, ["g:del k"]);
}

#[test]
fn every_command_that_writes_is_in_the_table() {
    for row in wire::command::all() {
        // The notifications of newer commands are compared with their vendor's server.
        if row.flags.has(flag::WRITE) && handler(row.id).is_some() && row.since <= "7.0.0" {
            let name = format!("{} ", row.full_name()).replace('|', " ");
            assert!(TABLE.lines().any(|line| line.starts_with(&name)), "{name}has no line");
        }
    }
}
