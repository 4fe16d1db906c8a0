//! A store without a node: runs commands and shows replies and effects.

use machine::Splice;
use store::access::AccessClock;
use store::command::{Context, Counters, Data, Expired, Request, handler};
use store::effects::Effects;
use store::events::{EventClasses, KeyEvents};
use store::keyspace::{DbSlot, Keyspace};
use store::rdb::Encoded;
use store::table::EntryRef;
use store::thresholds::Thresholds;
use testkit::client::show;
use wire::command::{lookup, lookup_sub};
use wire::reply::{Protocol, Reply};
use wire::value::{Value, decode};

/// The reply and the effects of one command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Outcome {
    pub(crate) reply: Vec<u8>,
    /// Effects as lines of words; the request itself for a verbatim one.
    pub(crate) effects: Vec<String>,
    pub(crate) changes: u64,
    /// Keyspace notifications as `class:name key`, followed by `@db` unless that is 0.
    pub(crate) events: Vec<String>,
}

pub(crate) struct Store {
    pub(crate) keyspace: Keyspace,
    pub(crate) now: u64,
    pub(crate) db: u32,
    pub(crate) expired: Expired,
    /// The eviction policy is LFU.
    pub(crate) lfu: bool,
    pub(crate) counters: Counters,
    pub(crate) thresholds: Thresholds,
    /// What the last command would block on.
    pub(crate) block: Option<store::command::Block>,
    pub(crate) effects: Effects,
    pub(crate) protocol: Protocol,
    /// If set, collects the propagated commands.
    pub(crate) propagated: Option<Vec<Vec<Vec<u8>>>>,
}

impl Store {
    pub(crate) fn new(slotted: bool) -> Self {
        let databases = if slotted { 1 } else { 16 };
        let mut effects = Effects::default();
        effects.record(true);
        effects.set_event_classes(EventClasses::ALL);
        Store {
            keyspace: Keyspace::new(databases, slotted, [3; 16]),
            now: 1_700_000_000_000,
            db: 0,
            expired: Expired::Delete,
            lfu: false,
            counters: Counters::default(),
            thresholds: Thresholds::default(),
            block: None,
            effects,
            protocol: Protocol::Resp2,
            propagated: None,
        }
    }

    /// Runs a line of words without blanks in them.
    pub(crate) fn line(&mut self, line: &str) -> Outcome {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        self.run(&args)
    }

    /// The reply to a line, as text.
    pub(crate) fn say(&mut self, line: &str) -> String {
        String::from_utf8_lossy(&self.line(line).reply).into_owned()
    }

    /// The reply to a line, as `testkit::client::show` abbreviates it.
    pub(crate) fn show(&mut self, line: &str) -> String {
        show(&value(&self.line(line).reply))
    }

    /// Checks the reply to each line. The final line break is implied.
    #[track_caller]
    pub(crate) fn check(&mut self, lines: &[(&str, &str)]) {
        for (line, reply) in lines {
            assert_eq!(self.say(line), format!("{reply}\r\n"), "{line}");
        }
    }

    /// Checks the reply to each line, as [`Store::show`] abbreviates it.
    #[track_caller]
    pub(crate) fn check_shown(&mut self, lines: &[(&str, &str)]) {
        for (line, reply) in lines {
            assert_eq!(self.show(line), *reply, "{line}");
        }
    }

    /// Runs the effects of a primary, none of which may fail.
    #[track_caller]
    pub(crate) fn apply(&mut self, effects: &[String]) {
        for effect in effects {
            if let Some(db) = effect.strip_prefix("SELECT ") {
                self.db = db.parse().expect("a number");
            } else {
                let reply = self.say(effect);
                assert!(!reply.starts_with('-'), "{effect:.99}: {reply:.99}");
            }
        }
    }

    /// Runs a line, and its effects on `replica`. Only a line that changes data may have effects.
    #[track_caller]
    pub(crate) fn replicate(&mut self, line: &str, replica: &mut Store) -> Outcome {
        let outcome = self.line(line);
        assert_eq!(outcome.changes == 0, outcome.effects.is_empty(), "{line}");
        replica.apply(&outcome.effects);
        outcome
    }

    /// The digest by which the copies of a shard are compared, for a small keyspace.
    fn comparison_digest(&self, cutoff: u64) -> u64 {
        let captured =
            store::comparison::CapturedRange::of(&self.keyspace, 0..store::comparison::END);
        captured.digest(cutoff, false, &mut || {}).total
    }

    /// Asserts that a comparison with a replica would raise no alarm.
    #[track_caller]
    pub(crate) fn assert_no_difference(&self, replica: &Store, line: &str) {
        assert_eq!(self.comparison_digest(self.now), replica.comparison_digest(self.now), "{line}");
    }

    /// The payload that DUMP gives for a key.
    pub(crate) fn dump(&mut self, key: &[u8]) -> Vec<u8> {
        value(&self.run(&[b"dump", key]).reply).as_bytes().expect("a payload").to_vec()
    }

    /// Runs the commands of an AOF base file of `source`, apart from the leading SELECT.
    pub(crate) fn replay_aof_of(&mut self, source: &mut Store) {
        let (mut encoder, mut out) = (store::aof::Encoder::new(String::new()), Encoded::default());
        source.keyspace.start_snapshot();
        source.keyspace.walk_snapshot(u32::MAX).expect("it is complete");
        while let Some(portion) = source.keyspace.snapshot().next_batch() {
            while !encoder.records(&portion, &mut out) {}
        }
        words(&out.to_vec())[1..].iter().for_each(|line| drop(self.line(line)));
    }

    pub(crate) fn run(&mut self, args: &[&[u8]]) -> Outcome {
        let mut bytes = Vec::new();
        let mut splices = Vec::new();
        let row = lookup(args[0]).filter(|row| row.implemented).expect("a built command");
        let row = match row.subcommands {
            [] => row,
            _ => {
                lookup_sub(row, args[1]).filter(|row| row.implemented).expect("a built subcommand")
            }
        };
        if row.accepts(args.len()) {
            let run = handler(row.id).expect("a command on data");
            let key = args.get(usize::from(row.first_key)).copied().unwrap_or_default();
            let hash = self.keyspace.hash(key);
            let slot = if self.keyspace.is_slotted() { wire::slot::slot(key) } else { 0 };
            let mut context = self.context(slot, &mut bytes, &mut splices);
            run(&mut context, &Request { args, hash, bodies: &[] });
        } else {
            let name = row.full_name();
            let text = format!("ERR wrong number of arguments for '{name}' command");
            Reply::new(&mut bytes, Protocol::Resp2).error(&text);
        }
        self.outcome(args, &bytes, &splices)
    }

    pub(crate) fn context<'c>(
        &'c mut self,
        slot: u16,
        bytes: &'c mut Vec<u8>,
        splices: &'c mut Vec<Splice>,
    ) -> Context<'c> {
        Context {
            data: Data {
                keyspace: &mut self.keyspace,
                db_slot: DbSlot::new(self.db, slot),
                now: self.now,
                access: AccessClock::new(self.now, self.lfu),
                expired: self.expired,
                effects: &mut self.effects,
                counters: &mut self.counters,
                thresholds: &self.thresholds,
            },
            reply: Reply::new(bytes, self.protocol),
            splices,
            block: &mut self.block,
        }
    }

    pub(crate) fn outcome(&mut self, args: &[&[u8]], bytes: &[u8], splices: &[Splice]) -> Outcome {
        let mut reply = Vec::new();
        let mut at = 0;
        for splice in splices {
            reply.extend_from_slice(&bytes[at..splice.at]);
            reply.extend_from_slice(&splice.bytes[splice.range.clone()]);
            at = splice.at;
        }
        reply.extend_from_slice(&bytes[at..]);
        let mut encoded = Vec::new();
        let taken = self.effects.take(&mut encoded);
        let mut commands = commands(&encoded);
        commands.extend(taken.verbatim.then(|| args.iter().map(|arg| arg.to_vec()).collect()));
        let effects = commands.iter().map(|command| joined(command)).collect();
        if let Some(propagated) = &mut self.propagated {
            propagated.extend(commands);
        }
        let mut events = KeyEvents::default();
        self.effects.take_key_events(&mut events);
        let events = events.iter().filter(|(event, ..)| event.class != EventClasses::SILENT);
        let events = events.map(|(event, db, key)| {
            let (class, key) = (char::from(event.class.letter()), String::from_utf8_lossy(key));
            let db = if db == 0 { String::new() } else { format!("@{db}") };
            format!("{class}:{} {key}{db}", event.name)
        });
        Outcome { reply, effects, changes: taken.changes, events: events.collect() }
    }
}

/// All entries of a database.
pub(crate) fn entries(keyspace: &Keyspace, db: u32) -> Vec<EntryRef<'_>> {
    let mut entries = Vec::new();
    keyspace.tables(db).for_each(|(_, table)| table.each(|entry| entries.push(entry)));
    entries
}

/// Decodes commands into their arguments.
fn commands(mut encoded: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let mut commands = Vec::new();
    while let Some((command, len)) = decode(encoded).expect("a command") {
        commands.push(strings(&command));
        encoded = &encoded[len..];
    }
    assert!(encoded.is_empty(), "the last command is incomplete");
    commands
}

/// The elements of an array of strings.
pub(crate) fn strings(array: &Value) -> Vec<Vec<u8>> {
    let Value::Array(items) = array else { panic!("not an array: {array:?}") };
    items.iter().map(|item| item.as_bytes().expect("a string").to_vec()).collect()
}

/// Encoded commands as lines of words.
pub(crate) fn words(encoded: &[u8]) -> Vec<String> {
    commands(encoded).iter().map(|command| joined(command)).collect()
}

fn joined(command: &[Vec<u8>]) -> String {
    String::from_utf8_lossy(&command.join(&b' ')).into_owned()
}

pub(crate) fn value(reply: &[u8]) -> Value {
    decode(reply).expect("a reply").expect("all of it").0
}

/// The encoding of a bulk string.
pub(crate) fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

/// The encoding of an integer.
pub(crate) fn integer(n: impl std::fmt::Display) -> String {
    format!(":{n}\r\n")
}
