//! Scans a node for keys of types that Holdfast cannot load, one batch in memory at a time.

use crate::output::quoted;
use crate::report::{Check, MAX_EXAMPLES, Report, Severity};
use client::info::Database;
use client::reply::text;
use client::{Connection, Error, ErrorReply, Result};
use std::io::{self, IsTerminal};
use wire::value::Value;

/// The replies of TYPE that need no finding. `none` is a key deleted since the SCAN.
const LOADABLE: [&str; 8] =
    ["string", "list", "set", "zset", "hash", "stream", "ReJSON-RL", "none"];
/// The COUNT of SCAN: small enough not to delay the server's other clients.
const BATCH: &str = "500";

/// The scan of one node.
pub(crate) struct Scan<'s> {
    node: &'s str,
    report: &'s mut Report,
    /// The most keys to examine in each database.
    limit: u64,
    /// How many keys the scan is expected to examine.
    expected: u64,
    scanned: u64,
}

impl<'s> Scan<'s> {
    pub(crate) fn new(node: &'s str, sample: Option<u64>, report: &'s mut Report) -> Self {
        Scan { node, report, limit: sample.unwrap_or(u64::MAX), expected: 0, scanned: 0 }
    }

    /// Scans the databases, and returns how many keys it examined.
    pub(crate) fn run(mut self, connection: &mut Connection, databases: &[Database]) -> u64 {
        self.expected = databases.iter().map(|database| database.keys.min(self.limit)).sum();
        if let Err(error) =
            databases.iter().try_for_each(|database| self.database(connection, database.index))
        {
            self.report.add(self.node, Check::Keys.failed("SCAN", &error));
        }
        draw("");
        self.scanned
    }

    fn database(&mut self, connection: &mut Connection, index: u32) -> Result<()> {
        // A connection starts in database 0, which INFO lists first.
        if index != 0 {
            connection.query(&["SELECT", &index.to_string()])?;
        }
        let (mut cursor, mut left) = (String::from("0"), self.limit);
        loop {
            let reply = connection.query(&["SCAN", &cursor, "COUNT", BATCH])?;
            let (next, keys) = page(&reply).ok_or_else(|| connection.unexpected(&reply))?;
            let taken = keys.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            self.examine(connection, index, &keys[..taken])?;
            self.draw_progress();
            left -= taken as u64;
            if next == "0" && taken == keys.len() {
                return Ok(());
            }
            if left == 0 {
                self.report.sampled = true;
                let (message, next_step) =
                    ("the scan was partial", "Run preflight without --sample before migrating.");
                let finding =
                    Check::Keys.finding(Severity::Warning, "--sample", message, next_step);
                self.report.add(self.node, finding);
                return Ok(());
            }
            cursor = next;
        }
    }

    /// Pipelines TYPE for all the keys.
    fn examine(&mut self, connection: &mut Connection, index: u32, keys: &[&[u8]]) -> Result<()> {
        let requests: Vec<[&[u8]; 2]> = keys.iter().map(|key| [b"TYPE", *key]).collect();
        let sent = connection.send_all(requests.iter().map(|words| &words[..]));
        sent.map_err(|error| connection.broken(error))?;
        for key in keys {
            let reply = connection.receive().map_err(|error| connection.broken(error))?;
            if let Some(error) = ErrorReply::of(&reply) {
                // Only the code: the rest may name the key or slot, which would make a finding
                // for each.
                let error = error.to_string();
                let code = error.split(' ').next().unwrap_or_default();
                let error = ErrorReply::new(code.as_bytes());
                let error = Error::Reply(connection.endpoint().clone(), error);
                self.report.add(self.node, Check::Keys.failed("TYPE", &error)).count += 1;
                continue;
            }
            let kind = text(&reply).ok_or_else(|| connection.unexpected(&reply))?;
            self.scanned += 1;
            if !LOADABLE.contains(&kind.as_str()) {
                self.add_unloadable(kind, index, key);
            }
        }
        Ok(())
    }

    fn add_unloadable(&mut self, kind: String, index: u32, key: &[u8]) {
        let next_step = "Delete or convert these keys: Holdfast refuses a snapshot that has one.";
        let finding =
            Check::Keys.finding(Severity::Blocker, kind, "the type cannot be loaded", next_step);
        let occurrences = self.report.add(self.node, finding);
        occurrences.count += 1;
        if occurrences.examples.len() < MAX_EXAMPLES {
            occurrences.examples.push(format!("db{index} {}", quoted(key)));
        }
    }

    fn draw_progress(&self) {
        const WIDTH: u64 = 30;
        let Scan { node, scanned, expected, .. } = *self;
        let full = (WIDTH * scanned / expected.max(1)).min(WIDTH);
        let bar: String = (0..WIDTH).map(|at| if at < full { '#' } else { '.' }).collect();
        draw(&format!("[{bar}] {scanned}/{expected} keys on {node}"));
    }
}

/// The cursor and the keys of a SCAN reply.
fn page(reply: &Value) -> Option<(String, Vec<&[u8]>)> {
    let Value::Array(parts) = reply else { return None };
    let [cursor, Value::Array(keys)] = &parts[..] else { return None };
    Some((text(cursor)?, keys.iter().map(Value::as_bytes).collect::<Option<_>>()?))
}

/// Replaces the progress line, on a terminal only.
fn draw(line: &str) {
    if io::stderr().is_terminal() {
        eprint!("\r{line}\x1b[K");
    }
}
