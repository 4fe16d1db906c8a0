//! Memory statistics for INFO, MEMORY STATS and MEMORY MALLOC-STATS.

use super::{Memory, MemoryUsers};
use crate::clients::{client_stats, kind};
use crate::scripting::{FunctionSizes, ScriptSizes};
use crate::statistics::{Field, human};
use config::Config;
use machine::{Out, ProcessMetrics};
use session::{ClientType, Session, Sessions};
use store::keyspace::Keyspace;
use wire::reply::Reply;

/// jemalloc runs without a muzzy decay time, so unused pages go straight back to the OS.
const MUZZY_BYTES: u64 = 0;
/// A table grows by splitting one segment within a command, so none is ever seen rehashing.
const REHASHING: u64 = 0;

/// Memory statistics at one point in time.
#[derive(Clone, Default)]
pub(crate) struct MemoryStats {
    /// Bytes in use.
    pub(super) used: u64,
    /// Peak bytes in use.
    pub(super) peak: u64,
    /// Bytes in use that do not count towards `maxmemory`.
    not_counted: u64,
    /// Bytes in use before any data was loaded.
    startup: u64,
    /// Bytes of keys and values.
    dataset: u64,
    /// The bytes and number of normal clients.
    pub(super) clients: (u64, u64),
    /// The bytes and number of replicas, including backlog retained beyond its configured size.
    pub(super) replicas: (u64, u64),
    /// Backlog bytes within its configured size, and in total.
    backlog: (u64, u64),
    /// Pending and completed background free jobs.
    freeing: (usize, u64),
    defrag_percent: u8,
    aof_buffer: u64,
    cluster_links: u64,
    scripts: ScriptSizes,
    functions: FunctionSizes,
    metrics: ProcessMetrics,
}

impl Memory {
    /// Collects the statistics. `asking` is the calling session, which is not in `sessions`
    /// meanwhile.
    pub(crate) fn measure(
        &self,
        keyspace: &Keyspace,
        users: &MemoryUsers<'_>,
        (sessions, asking): (&Sessions, Option<&Session>),
        (metrics, peak): (&ProcessMetrics, u64),
        out: &Out,
    ) -> MemoryStats {
        let used = Memory::used(keyspace, out);
        let tables = (0..keyspace.databases()).flat_map(|db| keyspace.tables(db));
        let mut measured = MemoryStats {
            used,
            peak: peak.max(used),
            not_counted: self.not_counted(keyspace, users, out),
            startup: self.startup,
            dataset: tables.map(|(_, table)| table.footprint() as u64).sum(),
            freeing: (self.freeing.len(), self.freed),
            defrag_percent: self.defrag.percent(),
            aof_buffer: users.aof_buffer,
            cluster_links: users.cluster_links,
            scripts: users.scripting.sizes(),
            functions: users.scripting.function_sizes(),
            metrics: metrics.clone(),
            ..MemoryStats::default()
        };
        for session in sessions.iter().chain(asking) {
            let kind = kind(session, users.replica_links);
            let bytes = client_stats(session, kind, out).footprint(session) as u64;
            let sum = match kind {
                ClientType::Replica => &mut measured.replicas,
                _ => &mut measured.clients,
            };
            *sum = (sum.0 + bytes, sum.1 + 1);
        }
        if let Some(backlog) = users.stream.backlog() {
            let (held, limit) = (backlog.footprint() as u64, backlog.limit());
            let own = if measured.replicas.1 > 0 { held.min(limit) } else { held };
            measured.replicas.0 += held - own;
            measured.backlog = (own, held);
        }
        measured
    }
}

impl MemoryStats {
    /// Bytes in use.
    pub(crate) fn used(&self) -> u64 {
        self.used
    }

    /// Returns the peak bytes in use.
    pub(crate) fn peak(&self) -> u64 {
        self.peak
    }

    /// Emits the memory section of INFO.
    pub(crate) fn section(&self, config: &Config, field: &mut Field<'_>) {
        let (metrics, startup, dataset) = (&self.metrics, self.startup, self.dataset);
        let both = |name: &str, bytes: u64, field: &mut Field<'_>| {
            field(name, &bytes);
            field(&format!("{name}_human"), &human(bytes));
        };
        both("used_memory", self.used, field);
        both("used_memory_rss", metrics.memory_resident, field);
        both("used_memory_peak", self.peak, field);
        field("used_memory_peak_perc", &percent(self.used, self.peak));
        field("used_memory_overhead", &self.used.saturating_sub(dataset));
        field("used_memory_startup", &startup);
        field("used_memory_dataset", &dataset);
        let grown = self.used.saturating_sub(startup);
        field("used_memory_dataset_perc", &percent(dataset.min(grown), grown));
        field("allocator_allocated", &self.used);
        field("allocator_active", &metrics.memory_active);
        field("allocator_resident", &metrics.memory_kept);
        field("allocator_muzzy", &MUZZY_BYTES);
        both("total_system_memory", metrics.capacity.host, field);
        script_fields(&self.scripts, &self.functions, field);
        both("maxmemory", config.memory.limit, field);
        field("maxmemory_policy", &config.memory.policy.name());
        for gap in self.overheads() {
            field(gap.ratio.1, &format!("{:.2}", gap.value()));
            field(gap.bytes.1, &gap.difference());
        }
        field("mem_not_counted_for_evict", &self.not_counted);
        field("mem_replication_backlog", &self.backlog.0);
        field("mem_total_replication_buffers", &self.backlog.1);
        field("mem_clients_slaves", &self.replicas.0);
        field("mem_clients_normal", &self.clients.0);
        field("mem_cluster_links", &self.cluster_links);
        field("mem_aof_buffer", &self.aof_buffer);
        field("mem_allocator", &"jemalloc");
        field("mem_overhead_db_hashtable_rehashing", &REHASHING);
        field("active_defrag_running", &self.defrag_percent);
        field("lazyfree_pending_objects", &self.freeing.0);
        field("lazyfreed_objects", &self.freeing.1);
    }

    /// Returns allocator fragmentation, allocator RSS overhead, process RSS overhead and total
    /// fragmentation.
    pub(super) fn overheads(&self) -> [Overhead; 4] {
        let (active, kept) = (self.metrics.memory_active, self.metrics.memory_kept);
        let resident = self.metrics.memory_resident;
        let gap = |of, to, ratio, bytes| Overhead { of, to, ratio, bytes };
        [
            gap(
                self.used,
                active,
                ("allocator-fragmentation.ratio", "allocator_frag_ratio"),
                ("allocator-fragmentation.bytes", "allocator_frag_bytes"),
            ),
            gap(
                active,
                kept,
                ("allocator-rss.ratio", "allocator_rss_ratio"),
                ("allocator-rss.bytes", "allocator_rss_bytes"),
            ),
            gap(
                kept,
                resident,
                ("rss-overhead.ratio", "rss_overhead_ratio"),
                ("rss-overhead.bytes", "rss_overhead_bytes"),
            ),
            gap(
                self.used,
                resident,
                ("fragmentation", "mem_fragmentation_ratio"),
                ("fragmentation.bytes", "mem_fragmentation_bytes"),
            ),
        ]
    }

    /// MEMORY STATS.
    pub(crate) fn stats(&self, keyspace: &Keyspace, reply: &mut Reply<'_>) {
        let (metrics, startup, dataset) = (&self.metrics, self.startup, self.dataset);
        let databases: Vec<u32> =
            (0..keyspace.databases()).filter(|db| keyspace.len(*db) > 0).collect();
        let keys: usize = databases.iter().map(|db| keyspace.len(*db)).sum();
        let grown = self.used.saturating_sub(startup);
        reply.map(30 + databases.len());
        number(reply, "peak.allocated", self.peak);
        number(reply, "total.allocated", self.used);
        number(reply, "startup.allocated", startup);
        number(reply, "replication.backlog", self.backlog.0);
        number(reply, "clients.slaves", self.replicas.0);
        number(reply, "clients.normal", self.clients.0);
        number(reply, "cluster.links", self.cluster_links);
        number(reply, "aof.buffer", self.aof_buffer);
        number(reply, "lua.caches", self.scripts.source as u64);
        number(reply, "functions.caches", self.functions.source as u64);
        let tables = databases.into_iter().map(|db| database_stats(keyspace, db, reply)).sum();
        number(reply, "overhead.db.hashtable.lut", tables);
        number(reply, "overhead.db.hashtable.rehashing", REHASHING);
        number(reply, "overhead.total", self.used.saturating_sub(dataset));
        // Redis 8's `db.dict.rehashing.count` is left out: older clients take it for a database.
        number(reply, "keys.count", keys as u64);
        number(reply, "keys.bytes-per-key", grown.checked_div(keys as u64).unwrap_or(0));
        number(reply, "dataset.bytes", dataset);
        let fraction = |reply: &mut Reply<'_>, name: &str, value: f64| {
            reply.field(name).double(value);
        };
        fraction(reply, "dataset.percentage", share(dataset.min(grown), grown));
        fraction(reply, "peak.percentage", share(self.used, self.peak));
        number(reply, "allocator.allocated", self.used);
        number(reply, "allocator.active", metrics.memory_active);
        number(reply, "allocator.resident", metrics.memory_kept);
        number(reply, "allocator.muzzy", MUZZY_BYTES);
        for gap in self.overheads() {
            fraction(reply, gap.ratio.0, gap.value());
            reply.bulk(gap.bytes.0.as_bytes());
            reply.integer(gap.difference());
        }
    }

    /// MEMORY MALLOC-STATS.
    pub(crate) fn allocator(&self) -> String {
        format!(
            "___ Begin jemalloc statistics ___\nAllocated: {}, active: {}, resident: {}\n\
             --- End jemalloc statistics ---\n",
            self.used, self.metrics.memory_active, self.metrics.memory_kept
        )
    }
}

fn number(reply: &mut Reply<'_>, name: &str, value: u64) {
    reply.field(name).integer(value as i64);
}

/// Writes the overhead of a database's tables, and returns its sum.
fn database_stats(keyspace: &Keyspace, db: u32, reply: &mut Reply<'_>) -> u64 {
    reply.bulk(format!("db.{db}").as_bytes());
    reply.map(3);
    let (mut main, mut volatile) = (0, 0);
    for (_, table) in keyspace.tables(db) {
        main += table.overhead() - table.volatile_overhead();
        volatile += table.volatile_overhead();
    }
    number(reply, "overhead.hashtable.main", main as u64);
    number(reply, "overhead.hashtable.expires", volatile as u64);
    number(reply, "overhead.hashtable.slot-to-keys", 0);
    (main + volatile) as u64
}

/// Emits the scripting fields. Scripts and functions have separate Lua VMs.
fn script_fields(scripts: &ScriptSizes, functions: &FunctionSizes, field: &mut Field<'_>) {
    let (machines, texts) = (scripts.vm + functions.vm, scripts.source + functions.source);
    for (name, value) in [
        ("used_memory_lua", scripts.vm),
        ("used_memory_vm_eval", scripts.vm),
        ("used_memory_scripts_eval", scripts.source),
        ("number_of_cached_scripts", scripts.count),
        ("number_of_functions", functions.functions),
        ("number_of_libraries", functions.libraries),
        ("used_memory_vm_functions", functions.vm),
        ("used_memory_vm_total", machines),
        ("used_memory_functions", functions.source),
        ("used_memory_scripts", texts),
    ] {
        field(name, &value);
    }
    for (name, bytes) in [("lua", scripts.vm), ("vm_total", machines), ("scripts", texts)] {
        field(&format!("used_memory_{name}_human"), &human(bytes as u64));
    }
}

/// Two byte counts to compare, with the names of their ratio and difference in MEMORY STATS and
/// INFO.
pub(super) struct Overhead {
    of: u64,
    to: u64,
    ratio: (&'static str, &'static str),
    bytes: (&'static str, &'static str),
}

impl Overhead {
    pub(super) fn value(&self) -> f64 {
        self.to as f64 / self.of.max(1) as f64
    }

    pub(super) fn difference(&self) -> i64 {
        self.to.saturating_sub(self.of) as i64 - self.of.saturating_sub(self.to) as i64
    }
}

/// Returns `part` as a percentage of `whole`.
fn share(part: u64, whole: u64) -> f64 {
    part as f64 * 100.0 / whole.max(1) as f64
}

fn percent(part: u64, whole: u64) -> String {
    format!("{:.2}%", share(part, whole))
}
