//! `import`: migrates the keys of a standalone server into a cluster.

use super::arguments::{Options, address};
use super::session::Session;
use super::{Context, inspect};
use crate::cluster::error::{Error, Result};
use client::reply::info_field;
use client::{Code, Connection};
use planner::{Address, Topology};
use serde::Serialize;
use store::rdb::payload;
use transfer::discard::Proof;
use wire::slot::slot;
use wire::value::Value;

/// The output of `--cluster-json`.
#[derive(Serialize)]
struct ImportJson {
    imported: usize,
    /// Only with `--cluster-skip-existing`.
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped: Option<usize>,
}

/// Copies the function libraries, and moves or copies all keys of database 0.
pub(super) fn run(desk: &mut Context<'_>, seed: &Address) -> Result<bool> {
    let from = from(desk.options)?;
    if from.contains(',') || std::path::Path::new(from).is_file() {
        return Err(Error::from(
            "[ERR] Option '--cluster-proxy' is required for a pool of servers: list the proxies \
             that its clients connect to.",
        ));
    }
    let from = address(from).map_err(|_| {
        "[ERR] Invalid --cluster-from host. You need to pass a valid address (ie. 120.0.0.1:7000)."
    })?;
    let (from_text, seed_text) = (planner::text(&from), planner::text(seed));
    desk.console.line(format!(">>> Importing data from {from_text} to cluster {seed_text}"));
    let topology = inspect::load_checked(desk, seed, "importing")?;
    let access = &desk.options.access;
    let source = access.connector(access.source.clone()).connect(&from);
    let mut source = source.map_err(|error| Error::from(error).followed_by("."))?;
    let mut query =
        |words: &[&str]| source.query_text(words).map_err(|error| failed(&from_text, &error));
    if info_field(&query(&["INFO"])?, "cluster_enabled") == Some("1") {
        return Err(Error::finding("[ERR] The source node should not be a cluster node."));
    }
    let size = query(&["DBSIZE"])?;
    desk.console.line(format!("*** Importing {size} keys from DB 0"));
    source.allow_large_replies();
    let libraries = libraries(&mut source).map_err(|error| failed(&from_text, &error))?;
    if !libraries.is_empty() {
        desk.console.line(format!("*** Importing {} function libraries", libraries.len()));
    }
    if desk.options.output.dry_run {
        return Ok(true);
    }
    let replace = Proof::requested(desk.options.transfer.replace);
    load_libraries(desk, &topology, &libraries, replace.as_ref())?;
    let owners = owners(&desk.session, &topology);
    let from_text = &from_text;
    let mut import =
        Import { desk, owners: &owners, source, from_text, replace, moved: 0, skipped: 0 };
    import.all()?;
    let Import { moved, skipped, .. } = import;
    if desk.options.transfer.skip_existing {
        desk.console.line(format!("*** Imported {moved} keys, and skipped {skipped} that exist"));
    }
    let skipped = desk.options.transfer.skip_existing.then_some(skipped);
    desk.result(|| ImportJson { imported: moved, skipped });
    Ok(true)
}

/// The source code of a server's function libraries.
pub(super) fn libraries(server: &mut Connection) -> client::Result<Vec<Vec<u8>>> {
    let dump = match server.query(&["FUNCTION", "DUMP"]) {
        // It is older than Redis 7.
        Err(error) if error.is(Code::UnknownCommand) => return Ok(Vec::new()),
        dump => dump?,
    };
    payload::functions(dump.as_bytes().unwrap_or_default()).map_err(|why| {
        let text = format!("FUNCTION DUMP: {why}");
        client::Error::Unexpected(server.endpoint().clone(), text)
    })
}

/// Loads libraries on all primaries. Other code under the same name needs `--replace` or
/// `--skip-existing`.
fn load_libraries(
    cx: &Context<'_>,
    topology: &Topology,
    wanted: &[Vec<u8>],
    replace: Option<&Proof>,
) -> Result<()> {
    for node in topology.primaries().filter(|_| !wanted.is_empty()) {
        let mut link = cx.session.connect(&node.address())?;
        link.allow_large_replies();
        let present = libraries(&mut link)?;
        for code in wanted.iter().filter(|code| !present.contains(code)) {
            let mut words: Vec<&[u8]> = vec![b"FUNCTION", b"LOAD"];
            words.extend(replace.map(|_| &b"REPLACE"[..]));
            words.push(code);
            match link.query(&words) {
                Err(error) if cx.options.transfer.skip_existing && is_name_taken(&error) => {
                    cx.console.line(format!("*** Skipping a function library: {error}"));
                }
                result => drop(result?),
            }
        }
    }
    Ok(())
}

/// Whether FUNCTION LOAD has failed because the server has a library or a function of that name.
fn is_name_taken(error: &client::Error) -> bool {
    let client::Error::Reply(_, reply) = error else { return false };
    reply.to_string().ends_with(" already exists")
}

/// The value of `--cluster-from`, which is required.
pub(super) fn from(options: &Options) -> Result<&str, &'static str> {
    let from = options.transfer.from.as_deref();
    from.ok_or("[ERR] Option '--cluster-from' is required for subcommand 'import'.")
}

struct Import<'i, 'd, 'o> {
    desk: &'i Context<'d>,
    /// The owner of each slot.
    owners: &'o [Option<Address>],
    source: Connection,
    from_text: &'o str,
    /// With a proof, keys that the cluster has already are overwritten.
    replace: Option<Proof>,
    moved: usize,
    skipped: usize,
}

impl Import<'_, '_, '_> {
    fn all(&mut self) -> Result<()> {
        let mut cursor = b"0".to_vec();
        loop {
            let reply = self.call(&[b"SCAN", &cursor, b"COUNT", b"1000"])?;
            let from = self.from_text;
            let wrong = || Error::Finding(format!("Source {from}: not a reply to SCAN"));
            let Value::Array(mut parts) = reply else { return Err(wrong()) };
            let (Some(Value::Array(keys)), Some(Value::Bulk(next))) = (parts.pop(), parts.pop())
            else {
                return Err(wrong());
            };
            for key in keys {
                let Value::Bulk(key) = key else { return Err(wrong()) };
                let owner = self.owners[usize::from(slot(&key))].as_ref();
                let owner =
                    owner.ok_or_else(|| Error::finding("[ERR] A slot has no owner any more."))?;
                self.one(&key, owner)?;
            }
            if next == b"0" {
                return Ok(());
            }
            cursor = next;
        }
    }

    fn one(&mut self, key: &[u8], to: &Address) -> Result<()> {
        let name = String::from_utf8_lossy(key);
        self.desk.console.part(&format!("Migrating {name} to {}: ", planner::text(to)));
        let options = self.desk.options;
        let (port, timeout) = (to.1.to_string(), options.transfer.timeout_ms.to_string());
        let mut words: Vec<&[u8]> =
            vec![b"MIGRATE", to.0.as_bytes(), port.as_bytes(), key, b"0", timeout.as_bytes()];
        if options.transfer.copy {
            words.push(b"COPY");
        }
        if self.replace.is_some() {
            words.push(b"REPLACE");
        }
        words.extend(options.access.for_migrate());
        self.source
            .set_timeout(options.transfer.reply_timeout())
            .map_err(|error| error.to_string())?;
        match self.source.query(&words) {
            Ok(_) => {
                self.desk.console.line("OK");
                self.moved += 1;
            }
            Err(error) if options.transfer.skip_existing && error.is(Code::BusyKey) => {
                self.desk.console.line("exists");
                self.skipped += 1;
            }
            Err(error) => {
                self.desk.console.line("");
                return Err(failed(self.from_text, &error));
            }
        }
        Ok(())
    }

    fn call(&mut self, words: &[&[u8]]) -> Result<Value> {
        self.source.query(words).map_err(|error| failed(self.from_text, &error))
    }
}

fn failed(source: &str, error: &client::Error) -> Error {
    Error::Finding(format!("Source {source} replied with error:\n{}", error.cause()))
}

/// The announced address of each slot's owner.
fn owners(session: &Session, topology: &Topology) -> Vec<Option<Address>> {
    let mut out = vec![None; wire::slot::SLOTS];
    for node in topology.primaries() {
        for slot in node.slots.iter() {
            out[usize::from(slot)] = Some(session.announced(&node.address()));
        }
    }
    out
}
