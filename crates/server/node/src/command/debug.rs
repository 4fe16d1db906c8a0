//! DEBUG: introspection and fault injection for tests.

mod links;
mod protocol;
mod reload;

use crate::node::Node;
use crate::replication_stream::new_id;
use crate::request::RequestContext;
use config::Extent;
use machine::{Action, Crash, Span};
use session::Session;
use store::command::Request;
use store::digest::Digest;
use store::rdb::payload;
use store::table::EntryRef;
use store::value::{NewEntryValue, View};
use wire::command;
use wire::number;
use wire::reply::Reply;

/// The longest DEBUG SLEEP in seconds, so that a typo cannot hang a server for a year.
const LONGEST_SLEEP: f64 = 3600.0;

/// Selects the cluster bus packets to drop.
const DROP: &[u8] = b"drop-cluster-packet-filter";
/// Sets whether dropping a packet closes its link.
const CLOSE: &[u8] = b"close-cluster-link-on-packet-drop";

/// Turns active expiry on or off.
const EXPIRE: &[u8] = b"set-active-expire";
/// Sets whether RESTORE accepts wrong checksums.
const CHECKSUMS: &[u8] = b"set-skip-checksum-validation";

/// How long to sleep before a write to the append-only file.
const SLOW: &[u8] = b"aof-flush-sleep";

const HELP: &[&str] = &[
    "DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "AOF-FLUSH-SLEEP <microseconds>",
    "    Sleep before each write to the append-only file, as if the disk were slow.",
    "CHANGE-REPL-ID",
    "    Change the replication ID. Replicas will need a full sync.",
    "CLOSE-CLUSTER-LINK-ON-PACKET-DROP <0|1>",
    "    Set whether dropping a cluster bus packet also closes its link.",
    "CLUSTERLINK KILL <to|from|all> <node-id>",
    "    Close the cluster bus link to a node, from it, or both.",
    "CONFIG-REWRITE-FORCE-ALL",
    "    Like CONFIG REWRITE, but also write directives that have their default value.",
    "DIGEST",
    "    Return a digest of the whole dataset.",
    "DIGEST-VALUE <key> [<key> ...]",
    "    Return a digest of each key's value.",
    "DROP-CLUSTER-PACKET-FILTER <packet-type>",
    "    Drop incoming cluster bus packets of this type; -1 drops none.",
    "ERROR <string>",
    "    Return an error reply with this text.",
    "LOADAOF",
    "    Replace the dataset with the contents of the append-only file.",
    "LOCAL-WRITE <command> [<arg> ...]",
    "    Run a command on this server's data, and hide it from the replicas and the AOF.",
    "LOG <message>",
    "    Write a line to the log.",
    "OBJECT <key>",
    "    Show the encoding, serialized length and idle time of a key.",
    "PANIC",
    "    Abort the process, as an internal error would.",
    "PAUSE-CRON <0|1>",
    "    Suspend (1) or resume (0) periodic tasks.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Add <count> keys named <prefix>:<number>, unless they exist.",
    "PROTOCOL <type>",
    "    Return a sample reply of this RESP type.",
    "QUICKLIST-PACKED-THRESHOLD <size>",
    "    Store list elements of at least this size unpacked; 0: only those too large for a node.",
    "RELOAD",
    "    Serialize the dataset in RDB format and load it again; no file is written.",
    "REPLICATE <command> [<arg> ...]",
    "    Send a command to the replicas without running it.",
    "REPLYBUFFER RESIZING <0|1>",
    "    Accepted for compatibility: clients have no reply buffer of their own to resize.",
    "SEGFAULT",
    "    Crash the process with SIGSEGV.",
    "SET-ACTIVE-EXPIRE <0|1>",
    "    Turn active expiry off (0) or on (1). When off, keys expire only on access.",
    "SET-SKIP-CHECKSUM-VALIDATION <0|1>",
    "    Make RESTORE accept (1) or reject (0) payloads with a wrong checksum.",
    "SLEEP <seconds>",
    "    Block the server for this many seconds, decimals allowed.",
    "HELP",
    "    Print this help.",
];

impl Node {
    /// DEBUG.
    pub(crate) fn debug(
        &mut self,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let word = args[1].to_ascii_lowercase();
        let words = &args[2..];
        match (&*word, words) {
            (b"sleep", [seconds]) => self.debug_sleep(seconds, session, cx),
            (b"segfault", []) => cx.out.act(Action::Crash { how: Crash::Segfault }),
            (b"panic" | b"assert" | b"oom", []) => {
                cx.out.act(Action::Crash { how: Crash::Abort });
            }
            (b"config-rewrite-force-all", []) => {
                self.config_rewrite(Extent::All, session, cx);
            }
            (b"clusterlink", [kill, direction, id]) if kill.eq_ignore_ascii_case(b"kill") => {
                let mut reply = Reply::new(cx.buffer, session.protocol);
                self.kill_link(direction, id, &mut reply, cx.out);
            }
            (DROP | CLOSE, [value]) => self.filter_packets(&word, value, session, cx),
            (b"loadaof", []) if session.transaction.running.is_none() && self.load_aof(session) => {
            }
            (b"replybuffer", [name, _]) if name.eq_ignore_ascii_case(b"resizing") => {
                Reply::new(cx.buffer, session.protocol).ok();
            }
            (b"local-write", [_, ..]) => self.write_locally(words, session, cx),
            (b"populate", _) => self.populate(words, session, cx),
            _ => self.debug_answer(args[1], &word, words, session, cx),
        }
    }

    /// Changes the data as a bug or a bad memory chip would, to test the comparison of copies.
    fn write_locally(&mut self, args: &[&[u8]], session: &Session, cx: &mut RequestContext<'_>) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let spec = command::lookup(args[0]).map(|spec| {
            args.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec)
        });
        let spec = spec.filter(|spec| spec.accepts(args.len()));
        let Some((spec, handler)) =
            spec.zip(spec.and_then(|spec| store::command::handler(spec.id)))
        else {
            return reply.error("ERR LOCAL-WRITE needs a valid command on keys");
        };
        let key = args.get(usize::from(spec.first_key)).copied().unwrap_or_default();
        let request = Request { args, hash: self.data.keyspace.hash(key), bodies: &[] };
        let (db_slot, thresholds) =
            (self.data.db_slot(session.db, key), &self.config.memory.thresholds);
        handler(&mut self.data.context(db_slot, cx.now, cx.stamp, thresholds, reply), &request);
        self.data.effects.take(&mut self.data.encoded);
        self.data.block = None;
    }

    /// Runs the subcommands that reply immediately.
    fn debug_answer(
        &mut self,
        typed: &[u8],
        word: &[u8],
        words: &[&[u8]],
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let reply = &mut reply;
        match (word, words) {
            (b"help", []) => {
                reply.array(HELP.len());
                for line in HELP {
                    reply.simple(line);
                }
            }
            (b"log", [message]) => {
                let message = String::from_utf8_lossy(message);
                cx.out.log(machine::Level::Warning, format_args!("DEBUG LOG: {message}"));
                reply.ok();
            }
            (b"error", [text]) => reply.error_bytes(text),
            (b"reload", []) => match self.reload(cx.now) {
                Ok(()) => reply.ok(),
                Err(why) => reply.error(&format!("ERR Error trying to load the RDB dump: {why}")),
            },
            (b"loadaof", []) => {
                reply.error("ERR Error trying to load the AOF files, check server logs.");
            }
            (b"digest", []) => reply.simple(&Digest::of_all(&self.data.keyspace).to_string()),
            (b"digest-value", keys) => self.digest_values(keys, session.db, reply),
            (b"object", [key]) => self.debug_object(key, session.db, cx.now.wall.secs(), reply),
            (b"protocol", [kind]) => protocol::answer(kind, reply),
            (b"quicklist-packed-threshold", [size]) => self.debug_plain_elements(size, reply),
            (EXPIRE | CHECKSUMS | SLOW, [flag]) => self.debug_switch(word, flag, reply),
            (b"set-disable-deny-scripts", [flag]) => {
                self.switches.all_in_scripts = !is_zero(flag);
                reply.ok();
            }
            (b"pause-cron", [flag]) => {
                self.switches.no_cron = !is_zero(flag);
                reply.ok();
                if is_zero(flag)
                    && let Some(signal) = self.shutdown.take_signal()
                {
                    self.shut_down_on_signal(signal, cx.now, cx.out);
                }
            }
            (b"change-repl-id", []) => {
                self.stream.begin(new_id(&mut self.random));
                self.recovery.make_authoritative();
                reply.ok();
            }
            (b"replicate", [_, ..]) => {
                self.data.effects.command(0, words);
                self.commit(session.db, &[], &[]);
                reply.ok();
            }
            (b"mallctl" | b"mallctl-str" | b"jmap", _) => {
                reply.error("ERR DEBUG MALLCTL, MALLCTL-STR and JMAP are not supported");
            }
            _ => reply.error(&format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try DEBUG HELP.",
                String::from_utf8_lossy(&typed[..typed.len().min(128)])
            )),
        }
    }

    /// Sends the packet filter to the control plane. Outside a transaction, the reply waits until
    /// it is in effect.
    fn filter_packets(
        &mut self,
        word: &[u8],
        value: &[u8],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let number = number::parse_i64(value);
        let filter = &mut self.switches.filter;
        match number {
            Some(number) if word == DROP => {
                (filter.packet_type, filter.drops_all) = (u16::try_from(number).ok(), number == -2);
            }
            None if word == DROP => {
                let mut reply = Reply::new(cx.buffer, session.protocol);
                return reply.error("ERR value is not an integer or out of range");
            }
            _ => filter.closes = !is_zero(value),
        }
        self.send_packet_filter(self.switches.filter, cx.out);
        match &mut self.clustering {
            Some(clustering) if session.transaction.running.is_none() => {
                clustering.await_topology(session, cx.out);
            }
            _ => Reply::new(cx.buffer, session.protocol).ok(),
        }
    }

    fn debug_switch(&mut self, word: &[u8], flag: &[u8], reply: &mut Reply<'_>) {
        match word {
            EXPIRE => self.switches.lazy_expiry_only = is_zero(flag),
            SLOW => {
                let micros = number::parse_u64(flag).unwrap_or(0);
                let longest = Span::secs(LONGEST_SLEEP as u64);
                self.switches.slow_writes = Span::micros(micros).min(longest);
            }
            _ => self.config.memory.thresholds.rdb.skip_checksums = !is_zero(flag),
        }
        reply.ok();
    }

    fn debug_plain_elements(&mut self, size: &[u8], reply: &mut Reply<'_>) {
        match number::parse_memory(size) {
            Some(size) => {
                self.config.memory.thresholds.list_nodes.plain_bytes = size;
                reply.ok();
            }
            None => reply.error("ERR argument must be a memory value"),
        }
    }

    /// The driver sleeps after this event-loop iteration; the time is charged to the command now.
    fn debug_sleep(&mut self, seconds: &[u8], session: &Session, cx: &mut RequestContext<'_>) {
        let seconds: Option<f64> = std::str::from_utf8(seconds).ok().and_then(|s| s.parse().ok());
        let seconds = seconds.filter(|seconds| !seconds.is_nan()).unwrap_or(0.0);
        let micros = (seconds.clamp(0.0, LONGEST_SLEEP) * 1e6) as u64;
        cx.out.act(Action::Stall { span: Span::micros(micros) });
        cx.ticks = cx.ticks.wrapping_sub(self.statistics.ticks(micros));
        cx.read_at = cx.read_at.wrapping_sub(self.statistics.ticks(micros));
        Reply::new(cx.buffer, session.protocol).ok();
    }

    fn populate(&mut self, words: &[&[u8]], session: &Session, cx: &mut RequestContext<'_>) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let count = words.first().and_then(|count| number::parse_u64(count));
        let size = words.get(2).map_or(Some(0), |size| number::parse_u64(size));
        let (Some(count), Some(size)) =
            (count, size.filter(|size| *size <= self.config.admission.max_bulk))
        else {
            return reply.error("ERR value is out of range, must be positive");
        };
        let prefix = words.get(1).copied().unwrap_or(b"key");
        for number in 0..count {
            let tail = format!(":{number}");
            let key = [prefix, tail.as_bytes()].concat();
            let (db_slot, hash) =
                (self.data.db_slot(session.db, &key), self.data.keyspace.hash(&key));
            let mut edit = self.data.keyspace.edit(db_slot, hash, &key);
            if edit.entry().is_none() {
                let mut value = format!("value:{number}").into_bytes();
                if size > 0 {
                    value.resize(size as usize, 0);
                }
                edit.put(NewEntryValue::string(&value), None);
            }
        }
        reply.ok();
    }

    fn digest_values(&self, keys: &[&[u8]], db: u32, reply: &mut Reply<'_>) {
        reply.array(keys.len());
        for key in keys {
            let digest = self.data.keyspace.find(db, key).map(Digest::of_value);
            reply.simple(&digest.unwrap_or_default().to_string());
        }
    }

    fn debug_object(&self, key: &[u8], db: u32, seconds: u64, reply: &mut Reply<'_>) {
        match self.data.keyspace.find(db, key) {
            None => reply.error("ERR no such key"),
            Some(entry) => reply.simple(&described(entry, seconds)),
        }
    }
}

fn is_zero(flag: &[u8]) -> bool {
    number::parse_i64(flag).unwrap_or(0) == 0
}

/// Returns the DEBUG OBJECT line for an entry, with Redis's fields.
fn described(entry: EntryRef<'_>, seconds: u64) -> String {
    let encoding = store::command::encoding_name(entry);
    let shared = matches!(entry.view(), View::Int(0..=9999));
    let references = if shared { i32::MAX } else { 1 };
    // A payload is the value between a type byte and ten bytes of version and checksum.
    let length = payload::encode(entry.view(), None).pieces().map(<[u8]>::len).sum::<usize>() - 11;
    let access = entry.access() & 0x00FF_FFFF;
    let idle = (seconds as u32).wrapping_sub(access) & 0x00FF_FFFF;
    format!(
        "Value at:{:p} refcount:{references} encoding:{encoding} serializedlength:{length} \
         lru:{access} lru_seconds_idle:{idle}",
        entry.key().as_ptr()
    )
}
