//! Pipelined writes to the primaries that an import, a restore or a mirror fills.
//!
//! Nothing is retried or redirected: after a failover, earlier writes may be missing.

mod format;

pub use format::{Product, payload_version, sample_payload};

use super::peer::Peer;
use crate::discard::Proof;
use client::info::Info;
use client::{Code, Connector, Endpoint, ErrorReply};
use planner::Slots;
use std::time::Duration;
use store::rdb::Loaded;
use store::value::View;
use wire::request::{encode, put_count, put_word};
use wire::slot::{SLOTS, slot};
use wire::value::Value;

/// A node's requests are sent at this many bytes, and their replies are read at this many.
const BATCH: usize = 64 << 10;
const WINDOW: usize = 2 << 20;
/// The most keys of an MSET.
const MAX_PAIRS: usize = 256;
/// The WAIT timeout for replicas, in milliseconds.
const REPLICAS_MS: &str = "5000";
/// How long a server may take to free the memory of flushed keys.
const FREE_TIMEOUT: Duration = Duration::from_secs(120);

/// A key's expiry.
#[derive(Clone, Copy)]
pub enum Expiry {
    /// The key does not expire.
    Never,
    /// Milliseconds.
    For(u64),
    /// Unix milliseconds.
    Until(u64),
}

/// Connections to all primaries of the target.
pub struct Target {
    /// `import`, `restore` or `mirror`.
    job: &'static str,
    primaries: Vec<Primary>,
    /// The index in `primaries` of each slot's owner.
    owners: Vec<usize>,
}

struct Primary {
    peer: Peer,
    product: Product,
    requests: Vec<u8>,
    /// The number of pairs of an MSET that is not in `requests` yet, and their words.
    pairs: (usize, Vec<u8>),
    database: u32,
    /// The key of each unanswered request, and how many replies it has.
    keys: Vec<(Vec<u8>, usize)>,
    /// Their size.
    unanswered: usize,
    /// A command has failed within a transaction.
    has_diverged: bool,
    /// `evicted_keys` before the import.
    evicted: u64,
}

impl Target {
    /// The end of the error of [`Target::wait_for_replicas`] that may pass.
    pub const SLOW_REPLICAS: &str = "its replicas do not keep up";

    /// Connects to primaries that together serve all slots.
    pub fn open<'s>(
        job: &'static str,
        shards: impl Iterator<Item = (Endpoint, &'s Slots)>,
        connector: &Connector,
    ) -> Result<Self, String> {
        let mut target = Target { job, primaries: Vec::new(), owners: vec![0; SLOTS] };
        for (index, (endpoint, slots)) in shards.enumerate() {
            let mut peer = Peer::open(&endpoint, connector)?;
            let evicted = evicted_keys(&mut peer)?;
            let product = Product::of(&Info(peer.query_text(&["INFO", "server"])?));
            let (requests, keys, has_diverged) = (Vec::new(), Vec::new(), false);
            target.primaries.push(Primary {
                peer,
                product,
                requests,
                pairs: Default::default(),
                database: 0,
                keys,
                unanswered: 0,
                has_diverged,
                evicted,
            });
            for slot in slots.iter() {
                target.owners[usize::from(slot)] = index;
            }
        }
        Ok(target)
    }

    /// Stops the expiry and eviction of keys for as long as these connections are open.
    pub fn begin_replay(&mut self) -> Result<(), String> {
        let words = ["REPLAY", self.job];
        self.primaries.iter_mut().try_for_each(|primary| primary.peer.query_text(&words).map(drop))
    }

    /// Whether a transaction has been applied only in part.
    pub fn has_diverged(&self) -> bool {
        self.primaries.iter().any(|primary| primary.has_diverged)
    }

    /// The connection to a key's owner. The caller must have flushed.
    pub fn owner(&mut self, key: &str) -> &mut Peer {
        &mut self.primary(key.as_bytes()).peer
    }

    fn primary(&mut self, key: &[u8]) -> &mut Primary {
        let index = if self.primaries.len() > 1 { self.owners[usize::from(slot(key))] } else { 0 };
        &mut self.primaries[index]
    }

    /// Queues RESTORE for a value, in a format that the key's owner reads.
    pub fn restore(
        &mut self,
        key: (u32, &[u8]),
        value: &Loaded,
        life: Expiry,
        replace: bool,
    ) -> Result<(), String> {
        let Some(value) = value.view() else { return Ok(()) };
        let dump = self.primary(key.1).product.encode(value);
        self.restore_payload(key, &dump, life, replace)
    }

    /// Creates or replaces a key with the command that the target runs fastest.
    pub fn set(
        &mut self,
        (database, key): (u32, &[u8]),
        value: View<'_>,
        expires: Option<u64>,
        is_cluster: bool,
    ) -> Result<(), String> {
        let number;
        let string = match value {
            View::Bytes(bytes) => bytes,
            View::Int(_) => {
                number = value.to_vec();
                &number
            }
            _ => {
                let life = expires.map_or(Expiry::Never, Expiry::Until);
                let dump = self.primary(key).product.encode(value);
                return self.restore_payload((database, key), &dump, life, true);
            }
        };
        let primary = self.primary(key);
        match expires.map(|time| time.max(1).to_string()) {
            Some(at) => primary.push(database, key, &[b"SET", key, string, b"PXAT", at.as_bytes()]),
            None if is_cluster => primary.push(database, key, &[b"SET", key, string]),
            None => primary.push_pair(database, key, string),
        }
    }

    /// The same for a payload in the RDB version of any server.
    pub fn set_payload(
        &mut self,
        key: (u32, &[u8]),
        dump: &[u8],
        expires: Option<u64>,
    ) -> Result<(), String> {
        let converted = self.primary(key.1).product.convert(dump)?;
        let life = expires.map_or(Expiry::Never, Expiry::Until);
        self.restore_payload(key, converted.as_deref().unwrap_or(dump), life, true)
    }

    /// Queues RESTORE for a payload, without converting it.
    pub fn restore_payload(
        &mut self,
        (database, key): (u32, &[u8]),
        dump: &[u8],
        life: Expiry,
        replace: bool,
    ) -> Result<(), String> {
        let millis = match life {
            Expiry::Never => String::from("0"),
            Expiry::For(millis) | Expiry::Until(millis) => millis.max(1).to_string(),
        };
        let mut words: Vec<&[u8]> = vec![b"RESTORE", key, millis.as_bytes(), dump];
        words.extend(replace.then_some(&b"REPLACE"[..]));
        words.extend(matches!(life, Expiry::Until(_)).then_some(&b"ABSTTL"[..]));
        self.primary(key).push(database, key, &words)
    }

    /// Queues UNLINK for a key in database 0.
    pub fn delete(&mut self, key: &[u8], _: &Proof) -> Result<(), String> {
        self.primary(key).push(0, key, &[b"UNLINK", key])
    }

    /// Queues encoded requests for the owner of `key`.
    pub fn write(
        &mut self,
        database: u32,
        key: &[u8],
        requests: &[u8],
        replies: usize,
    ) -> Result<(), String> {
        let primary = self.primary(key);
        primary.select(database)?;
        primary.append(requests)?;
        primary.expect(key, replies)
    }

    /// Sends one encoded request in database 0 to the owner of `key`, and returns its reply.
    pub fn call(&mut self, key: &[u8], request: &[u8]) -> Result<Value, String> {
        self.primary(key).select(0)?;
        self.flush()?;
        let peer = &mut self.primary(key).peer;
        peer.send(request)?;
        peer.receive()
    }

    /// Sends all buffered requests and checks their replies.
    pub fn flush(&mut self) -> Result<(), String> {
        self.primaries.iter_mut().try_for_each(Primary::send)?;
        self.primaries.iter_mut().try_for_each(Primary::flush)
    }

    /// Fails unless all primaries can select this database.
    pub fn check_database(&mut self, database: u32) -> Result<(), String> {
        self.primaries.iter_mut().try_for_each(|primary| primary.select(database))?;
        self.flush()
    }

    /// Reads strings in database 0.
    pub fn get(&mut self, keys: &[String]) -> Result<Vec<Option<Vec<u8>>>, String> {
        self.check_database(0)?;
        for key in keys {
            encode(&["GET", key], &mut self.primary(key.as_bytes()).requests);
        }
        self.primaries.iter_mut().try_for_each(Primary::send)?;
        let read = |key: &String| {
            let peer = self.owner(key);
            let reply = peer.receive()?;
            let value = reply.as_bytes().map(<[u8]>::to_vec);
            ErrorReply::of(&reply).map_or(Ok(value), |why| Err(peer.error_text(why)))
        };
        keys.iter().map(read).collect()
    }

    /// Passes the replies to DUMP and PTTL of each key to `take`, with the key's index.
    pub fn dump(
        &mut self,
        (database, keys): (u32, &[Vec<u8>]),
        mut take: impl FnMut(usize, Option<&[u8]>, i64) -> Result<(), String>,
    ) -> Result<(), String> {
        self.check_database(database)?;
        for key in keys {
            encode::<[u8]>(&[b"DUMP", key], &mut self.primary(key).requests);
            encode::<[u8]>(&[b"PTTL", key], &mut self.primary(key).requests);
        }
        self.primaries.iter_mut().try_for_each(Primary::send)?;
        for (index, key) in keys.iter().enumerate() {
            let peer = &mut self.primary(key).peer;
            match (peer.receive()?, peer.receive()?) {
                (reply @ Value::Error(_), _) => {
                    return Err(peer.link.unexpected(&reply).to_string());
                }
                (payload, Value::Integer(ttl)) => take(index, payload.as_bytes(), ttl)?,
                (_, reply) => return Err(peer.link.unexpected(&reply).to_string()),
            }
        }
        Ok(())
    }

    /// Passes each key of all databases to `visit`. SCAN may repeat a key.
    pub fn for_each_key(
        &mut self,
        mut visit: impl FnMut(u32, &[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        self.scan(None, |_, database, key| visit(database, key))
    }

    /// Deletes all keys and functions.
    pub fn clear(&mut self, _: &Proof) -> Result<(), String> {
        self.flush()?;
        for Primary { peer, .. } in &mut self.primaries {
            peer.query_text(&["FLUSHALL", "ASYNC"])?;
        }
        self.function(&[b"FUNCTION", b"FLUSH"])?;
        self.primaries.iter_mut().try_for_each(Primary::wait_until_freed)
    }

    /// Deletes the keys that `is_doomed` accepts, in one database or in all.
    pub fn delete_all(
        &mut self,
        database: Option<u32>,
        is_doomed: impl Fn(&[u8]) -> bool,
        _: &Proof,
    ) -> Result<(), String> {
        self.scan(database, |primary, database, key| {
            if is_doomed(key) { primary.push(database, key, &[b"UNLINK", key]) } else { Ok(()) }
        })?;
        self.primaries.iter_mut().try_for_each(Primary::wait_until_freed)
    }

    /// About how many keys `is_counted` accepts: SCAN may repeat a key.
    pub fn count(&mut self, is_counted: impl Fn(&[u8]) -> bool) -> Result<u64, String> {
        let mut count = 0;
        self.scan(None, |_, _, key| {
            count += u64::from(is_counted(key));
            Ok(())
        })?;
        Ok(count)
    }

    /// Passes each key of one database, or of all, to `visit`.
    fn scan(
        &mut self,
        database: Option<u32>,
        mut visit: impl FnMut(&mut Primary, u32, &[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        self.flush()?;
        for primary in &mut self.primaries {
            let info = Info(primary.peer.query_text(&["INFO", "keyspace"])?);
            let all = info.databases().map(|database| database.index);
            for index in all.filter(|index| database.is_none_or(|wanted| wanted == *index)) {
                primary.scan(index, &mut visit)?;
            }
        }
        Ok(())
    }

    /// Sends a FUNCTION subcommand to all primaries. There may be nothing to delete.
    pub fn function(&mut self, words: &[&[u8]]) -> Result<(), String> {
        self.flush()?;
        for Primary { peer, .. } in &mut self.primaries {
            match ErrorReply::of(&peer.call(words)?) {
                // A server before Redis 7 has no functions.
                Some(why) if words.len() == 2 && why.code() == Code::UnknownCommand => {}
                Some(why) if why.to_string() != "ERR Library not found" => {
                    return Err(peer.error_text(why));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Loads or replaces a function library on all primaries.
    pub fn load_library(&mut self, text: &[u8]) -> Result<(), String> {
        self.function(&[b"FUNCTION", b"LOAD", b"REPLACE", text])
    }

    /// Fails if a node has evicted keys since the import began.
    pub fn check_evictions(&mut self) -> Result<(), String> {
        let job = self.job;
        for Primary { peer, evicted, .. } in &mut self.primaries {
            let now = evicted_keys(peer)?;
            if now != *evicted {
                return Err(peer.error_text(format!(
                    "it has evicted keys during the {job} (evicted_keys was {evicted}, is {now})\
                     .\n*** Raise its maxmemory, empty it and {job} again."
                )));
            }
        }
        Ok(())
    }

    /// Checks that no primary has failed over, and waits until the replicas have all writes.
    pub fn wait_for_replicas(&mut self) -> Result<(), String> {
        for Primary { peer, .. } in &mut self.primaries {
            let replicas = peer.as_primary("connected_slaves")?;
            let level = peer.query_text(&["WAIT", &replicas.to_string(), REPLICAS_MS])?;
            let level: u64 = level.parse().map_err(|_| peer.error_text("WAIT has no count"))?;
            if level < replicas {
                return Err(peer.error_text(Target::SLOW_REPLICAS));
            }
        }
        Ok(())
    }
}

fn evicted_keys(node: &mut Peer) -> Result<u64, String> {
    let count = Info(node.query_text(&["INFO", "stats"])?).number("evicted_keys");
    count.ok_or_else(|| node.error_text("its INFO has no evicted_keys"))
}

impl Primary {
    fn select(&mut self, database: u32) -> Result<(), String> {
        if self.database == database {
            return Ok(());
        }
        self.end_pairs();
        self.database = database;
        encode(&["SELECT", &database.to_string()], &mut self.requests);
        self.expect(b"", 1)
    }

    fn push(&mut self, database: u32, key: &[u8], words: &[&[u8]]) -> Result<(), String> {
        self.select(database)?;
        put_count(words.len(), &mut self.requests);
        for word in words {
            if word.len() < WINDOW {
                put_word(word, &mut self.requests);
            } else {
                let header = format!("${}\r\n", word.len());
                [header.as_bytes(), word, b"\r\n"].iter().try_for_each(|part| self.append(part))?;
            }
        }
        self.expect(key, 1)
    }

    /// Sends many bytes at once, instead of copying them.
    fn append(&mut self, bytes: &[u8]) -> Result<(), String> {
        if bytes.len() < WINDOW {
            self.requests.extend_from_slice(bytes);
            return Ok(());
        }
        self.send()?;
        self.unanswered += bytes.len();
        self.peer.send(bytes)
    }

    /// Later requests may overtake this one, until the next flush.
    fn push_pair(&mut self, database: u32, key: &[u8], value: &[u8]) -> Result<(), String> {
        self.select(database)?;
        put_word(key, &mut self.pairs.1);
        put_word(value, &mut self.pairs.1);
        self.pairs.0 += 1;
        if self.pairs.0 < MAX_PAIRS {
            return Ok(());
        }
        self.end_pairs();
        self.expect(key, 0)
    }

    fn end_pairs(&mut self) {
        if let count @ 1.. = std::mem::take(&mut self.pairs.0) {
            put_count(1 + 2 * count, &mut self.requests);
            put_word(b"MSET", &mut self.requests);
            self.requests.append(&mut self.pairs.1);
            self.keys.push((Vec::new(), 1));
        }
    }

    fn expect(&mut self, key: &[u8], replies: usize) -> Result<(), String> {
        self.keys.push((key.to_vec(), replies));
        match self.requests.len() {
            len if self.unanswered + len >= WINDOW => self.flush(),
            BATCH.. => self.send(),
            _ => Ok(()),
        }
    }

    fn send(&mut self) -> Result<(), String> {
        self.unanswered += self.requests.len();
        let sent = self.peer.send(&self.requests);
        self.requests.clear();
        sent
    }

    /// Deleted keys count for `maxmemory` until they are freed, so new ones could be evicted.
    fn wait_until_freed(&mut self) -> Result<(), String> {
        let mut result = Ok(());
        // After the timeout, a write that lacks memory reports that.
        client::wait_until(FREE_TIMEOUT, || {
            match self.peer.query_text(&["INFO", "memory"]).map(Info) {
                Ok(info) => {
                    let is_positive = |name| info.number(name).is_some_and(|number| number > 0);
                    !(is_positive("maxmemory") && is_positive("lazyfree_pending_objects"))
                }
                Err(error) => {
                    result = Err(error);
                    true
                }
            }
        });
        result
    }

    fn scan(
        &mut self,
        database: u32,
        mut visit: impl FnMut(&mut Primary, u32, &[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        self.select(database).and_then(|()| self.flush())?;
        let mut cursor = b"0".to_vec();
        loop {
            let reply = self.peer.link.query::<&[u8]>(&[b"SCAN", &cursor, b"COUNT", b"10000"]);
            let reply = reply.map_err(|error| error.to_string())?;
            let Value::Array(parts) = &reply else {
                return Err(self.peer.link.unexpected(&reply).to_string());
            };
            let [Value::Bulk(next), Value::Array(keys)] = &parts[..] else {
                return Err(self.peer.link.unexpected(&reply).to_string());
            };
            for key in keys {
                let key =
                    key.as_bytes().ok_or_else(|| self.peer.link.unexpected(key).to_string())?;
                visit(self, database, key)?;
            }
            self.flush()?;
            if next == b"0" {
                return Ok(());
            }
            cursor.clone_from(next);
        }
    }

    fn flush(&mut self) -> Result<(), String> {
        self.end_pairs();
        self.send()?;
        self.unanswered = 0;
        let keys = std::mem::take(&mut self.keys);
        for key in keys.iter().flat_map(|(key, replies)| std::iter::repeat_n(key, *replies)) {
            let error = match self.peer.receive()? {
                Value::Array(all) => {
                    all.iter().find_map(ErrorReply::of).inspect(|_| self.has_diverged = true)
                }
                reply => ErrorReply::of(&reply),
            };
            let Some(why) = error else { continue };
            let what = if key.is_empty() {
                "a request".into()
            } else {
                format!("key \"{}\"", client::table::readable(key))
            };
            let advice = match why.code() {
                Code::BusyKey => {
                    "\n*** Empty the cluster if an earlier import left it; --replace overwrites."
                }
                Code::Moved | Code::Ask => "\n*** Slots must stay where they are meanwhile.",
                _ => "",
            };
            return Err(format!("node {} refuses {what}: {why}{advice}", self.peer.name));
        }
        Ok(())
    }
}
