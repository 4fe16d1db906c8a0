//! Clients of a proxy port that define, fill, query and drop search indexes.
//!
//! Each connection has an index and keys of its own, and so knows every result in advance. If it
//! does not learn the outcome of a write, the client starts again with new names.

use super::pods::{PROXY_PORT, Site};
use crate::client::{Client, Connection};
use crate::deployment::Outcome;
use machine::Span;
use sim::local_client::show;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::command::search::DEFINITIONS_SLOT;
use wire::value::Value;

/// Longer than a proxy tries to resume a client.
const TIMEOUT: Span = Span::secs(60);
const REST: Span = Span::millis(60);
/// A connection has this many keys in each of two groups. Its index covers one of the groups.
const KEYS: usize = 10;
const GROUPS: [char; 2] = ['a', 'b'];
/// These errors depend on the definitions. Any other may come from a fault.
const INDEX_ERRORS: [&str; 3] = ["-No such index", "-Index already exists", "-Unknown Index name"];

/// What these clients have seen.
#[derive(Default)]
pub(super) struct Searches {
    connections: u64,
    /// When the last query was sent that has found any documents.
    last_success: u64,
    violation: Option<String>,
}

impl Searches {
    /// Invariant: a query finds each acknowledged document once, by the acknowledged definition.
    pub(super) fn check(&self) -> Outcome<()> {
        self.violation.clone().map_or(Ok(()), Err)
    }
}

impl Site {
    pub(super) fn await_search(&mut self) -> Outcome<()> {
        let now = self.world.time();
        let has_succeeded = |site: &Site| site.sets[0].searches.borrow().last_success > now;
        self.wait_until("no query finds documents", has_succeeded).map(drop)
    }

    /// The definitions of the indexes have to move with their slot.
    pub(super) fn move_first_slots(&mut self) -> Outcome<()> {
        for _ in 0..6 {
            self.run_up_to(1500)?;
            let reports =
                self.running().into_iter().filter_map(|own| Some((own, self.report(own)?)));
            let (owners, others): (Vec<_>, Vec<_>) = reports
                .filter(|(_, report)| report.lossless.is_serving)
                .partition(|(_, report)| report.cluster.slots.contains(DEFINITIONS_SLOT));
            if let Some((owner, _)) = owners.first().filter(|_| !others.is_empty()) {
                let target = &others[self.rng.below(others.len())].1.node;
                self.ask(
                    *owner,
                    &["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "0", "20", "NODE", target],
                )?;
            }
        }
        Ok(())
    }
}

/// A request that has been sent.
#[derive(Clone)]
struct Pending {
    line: String,
    expected: String,
    is_write: bool,
    sent: u64,
}

#[derive(Clone)]
pub(super) struct SearchClient {
    searches: Rc<RefCell<Searches>>,
    /// The name of the index, and the beginning of each key.
    name: String,
    /// The group of keys that the index covers, if it exists.
    indexed: Option<char>,
    documents: BTreeMap<(char, usize), usize>,
    pending: Option<Pending>,
}

impl SearchClient {
    pub(super) fn new(searches: &Rc<RefCell<Searches>>) -> Self {
        let (searches, documents) = (Rc::clone(searches), BTreeMap::new());
        SearchClient { searches, name: String::new(), indexed: None, documents, pending: None }
    }

    fn send(&mut self, conn: &mut Connection<'_>) {
        let (is_write, (line, expected)) = match conn.rng.below(40) {
            0..10 if self.indexed.is_none() => (true, self.create(conn)),
            0 => (true, self.create(conn)),
            1 => (true, self.drop_index(conn)),
            2..22 => (true, self.write(conn)),
            _ => (false, self.query(conn)),
        };
        conn.send(&line);
        conn.wake_in(TIMEOUT);
        self.pending = Some(Pending { line, expected, is_write, sent: conn.now });
    }

    fn create(&mut self, conn: &mut Connection<'_>) -> (String, String) {
        let (name, group) = (&self.name, conn.rng.pick(&GROUPS));
        let expected = if self.indexed.is_some() { "-Index already exists" } else { "OK" };
        self.indexed.get_or_insert(group);
        (format!("FT.CREATE {name} PREFIX 1 {name}:{group} SCHEMA n NUMERIC"), expected.into())
    }

    fn drop_index(&mut self, conn: &mut Connection<'_>) -> (String, String) {
        let (dropped, deletes) = (self.indexed.take(), conn.rng.one_in(2));
        self.documents.retain(|(group, _), _| !deletes || Some(*group) != dropped);
        let expected = if dropped.is_some() { "OK" } else { "-Unknown Index name" };
        (format!("FT.DROPINDEX {}{}", self.name, if deletes { " DD" } else { "" }), expected.into())
    }

    fn write(&mut self, conn: &mut Connection<'_>) -> (String, String) {
        let document = (conn.rng.pick(&GROUPS), conn.rng.below(KEYS));
        let key = self.key(document);
        if conn.rng.one_in(5) {
            let existed = self.documents.remove(&document).is_some();
            return (format!("DEL {key}"), u8::from(existed).to_string());
        }
        let number = conn.rng.below(100);
        let is_new = self.documents.insert(document, number).is_none();
        (format!("HSET {key} n {number}"), u8::from(is_new).to_string())
    }

    fn query(&self, conn: &mut Connection<'_>) -> (String, String) {
        let (name, min) = (&self.name, conn.rng.below(50));
        let matches = self
            .documents
            .iter()
            .filter(|((group, _), number)| Some(*group) == self.indexed && **number >= min);
        let mut matches = Vec::from_iter(matches.map(|(key, number)| (*number, self.key(*key))));
        matches.sort();
        let total = matches.len();
        let (command, options, results): (_, _, Vec<String>) = if conn.rng.one_in(2) {
            let page = matches.into_iter().skip(1).take(4).map(|(_, key)| key);
            ("SEARCH", "NOCONTENT SORTBY n LIMIT 1 4", page.collect())
        } else {
            let rows = matches.into_iter().map(|(number, _)| format!("n {number}"));
            ("AGGREGATE", "SORTBY 1 @n MAX 100", rows.collect())
        };
        let expected = match self.indexed {
            Some(_) => [vec![total.to_string()], results].concat().join(" "),
            None => format!("-No such index {name}"),
        };
        (format!("FT.{command} {name} @n:[{min},inf] {options} DIALECT 2"), expected)
    }

    fn key(&self, (group, number): (char, usize)) -> String {
        format!("{}:{group}{number}", self.name)
    }
}

fn flatten(reply: &Value) -> String {
    match reply {
        Value::Array(items) => Vec::from_iter(items.iter().map(flatten)).join(" "),
        _ => show(reply),
    }
}

impl Client for SearchClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        if conn.is_busy() {
            conn.connect_to((Ipv4Addr::LOCALHOST, PROXY_PORT).into());
            conn.wake_in(TIMEOUT);
        } else {
            self.send(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.searches.borrow_mut().connections += 1;
        let name = format!("i{}", self.searches.borrow().connections);
        *self = SearchClient { name, ..SearchClient::new(&self.searches) };
        self.send(conn);
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        conn.wake_in(Span::millis(500));
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        // A proxy that cannot serve a new client says so without a request.
        let Some(Pending { line, expected, is_write, sent }) = self.pending.take() else { return };
        let (shown, mut searches) = (flatten(reply), self.searches.borrow_mut());
        let is_fault =
            shown.starts_with('-') && !INDEX_ERRORS.iter().any(|error| shown.starts_with(error));
        if is_fault && is_write {
            conn.close();
            return conn.wake_in(Span::millis(500));
        } else if !is_fault && shown != expected {
            searches.violation.get_or_insert(format!("{line} returned {shown}, not {expected}"));
        } else if reply.items().len() > 1 {
            searches.last_success = sent;
        }
        // Other shards may not have a change of the definitions yet.
        let is_hurried = is_write && line.starts_with("FT.");
        conn.rest(if is_hurried { Span::micros(10) } else { REST });
    }
}
