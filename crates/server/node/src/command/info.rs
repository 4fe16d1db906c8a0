//! The INFO command and its sections.

use crate::memory::MemoryStats;
use crate::node::Node;
use crate::statistics::Field;
use crate::{REDIS_VERSION, VERSION};
use machine::{IoThreadMetrics, Now, Out};
use session::{Mode, Session};
use std::borrow::Cow;
use std::fmt::Write;
use wire::command::CommandId;
use wire::words::one_line;

/// The sections in INFO's order, and whether each is shown by default.
const SECTIONS: [(&str, bool); 16] = [
    ("server", true),
    ("clients", true),
    ("memory", true),
    ("persistence", true),
    ("stats", true),
    ("replication", true),
    ("cpu", true),
    ("modules", true),
    ("commandstats", false),
    ("clientstats", false),
    ("errorstats", true),
    ("latencystats", false),
    ("cluster", true),
    ("deployment", true),
    ("keyprefixes", false),
    ("keyspace", true),
];

impl Node {
    /// Returns the server mode: standalone or cluster.
    pub(crate) fn mode(&self) -> Mode {
        if self.clustering.is_some() { Mode::Cluster } else { Mode::Standalone }
    }

    /// Returns the latest cluster bus counters from the control plane.
    pub(crate) fn bus_traffic(&self) -> cluster::BusStats {
        let topology = self.clustering.as_ref().and_then(|clustering| clustering.topology());
        topology.map(|topology| topology.traffic).unwrap_or_default()
    }

    /// The text of INFO for these sections. `asking` is the caller's session, if a client asks.
    pub(super) fn info(
        &mut self,
        sections: &[&[u8]],
        asking: Option<&Session>,
        now: Now,
        out: &mut Out,
    ) -> String {
        let named = |name: &str| sections.iter().any(|s| s.eq_ignore_ascii_case(name.as_bytes()));
        let all = named("all") || named("everything");
        let default = sections.is_empty() || named("default");
        let mut text = String::new();
        for (name, by_default) in SECTIONS {
            let exists = name != "deployment" || self.config.is_declared();
            // Tools that read all sections expect those of Redis.
            let is_in_all = all && !matches!(name, "clientstats" | "keyprefixes");
            if exists && (is_in_all || named(name) || (default && by_default)) {
                if !text.is_empty() {
                    text.push_str("\r\n");
                }
                if name == "clientstats" {
                    self.count_usage(asking, out);
                }
                // Measuring visits every table, so it is done only for this section.
                let memory = (name == "memory").then(|| self.measure_memory(asking, out));
                self.section(name, asking, &memory.unwrap_or_default(), now, out, &mut text);
            }
        }
        text
    }

    fn section(
        &self,
        name: &str,
        asking: Option<&Session>,
        memory: &MemoryStats,
        now: Now,
        out: &Out,
        text: &mut String,
    ) {
        let title = match name {
            "cpu" => String::from("CPU"),
            _ => name[..1].to_ascii_uppercase() + &name[1..],
        };
        let _ = write!(text, "# {title}\r\n");
        let mut field = |name: &str, value: &dyn std::fmt::Display| {
            let start = text.len();
            // Writing to a String cannot fail.
            let _ = write!(text, "{name}:{value}");
            if let Cow::Owned(escaped) = one_line(&text[start..]) {
                text.replace_range(start.., &escaped);
            }
            text.push_str("\r\n");
        };
        match name {
            "server" => self.server_section(now, &mut field),
            "clients" => self.clients_section(asking, out, &mut field),
            "memory" => {
                memory.section(&self.config, &mut field);
                if let Some(limit) = self.metrics.capacity.cgroup {
                    field("cgroup_memory_limit", &limit);
                }
            }
            "persistence" => {
                self.persistence_section(now, &mut field);
                let unsaved = self.unsaved_state_files();
                if !unsaved.is_empty() {
                    field("unsaved_state_files", &unsaved.join(","));
                }
                self.set_aside_files.info(&mut field);
            }
            "stats" => self.stats_section(now, &mut field),
            "replication" => {
                for line in self.replication_section(now).lines() {
                    if let Some((name, value)) = line.split_once(':') {
                        field(name, &value);
                    }
                }
            }
            "cpu" => self.cpu_section(&mut field),
            "commandstats" => self.command_section(&mut field),
            "clientstats" => self.usage.section(&self.statistics, &mut field),
            "keyprefixes" if asking.is_some_and(|session| session.user().may_read_all_keys()) => {
                self.memory.growth().section(&mut field);
            }
            "keyprefixes" => {}
            "latencystats" => self.latency_section(&mut field),
            "errorstats" => {
                for (word, count) in self.statistics.errors() {
                    field(&format!("errorstat_{word}"), &format!("count={count}"));
                }
            }
            "modules" => super::module::section(self.has_search(), &mut field),
            "cluster" => field("cluster_enabled", &u8::from(self.clustering.is_some())),
            "deployment" => {
                self.deployment_section(now, &mut field);
                field("deployment_min_replicas", &self.min_replicas());
                field("deployment_backups", &self.replica_links.backups());
                if asking.is_some_and(|session| session.modes.is_proxied) {
                    field("deployment_proxied", &1);
                }
            }
            _ => self.keyspace_section(now, &mut field),
        }
    }

    fn server_section(&self, now: Now, field: &mut Field<'_>) {
        let uptime = now.mono.since(self.started).0 / 1_000_000_000;
        field("redis_version", &REDIS_VERSION);
        field("server_name", &"holdfast");
        field("holdfast_version", &VERSION);
        // Builds are told apart by their versions.
        field("redis_git_sha1", &"00000000");
        field("redis_git_dirty", &0);
        field("redis_build_id", &format_args!("{BUILD:x}"));
        field("redis_mode", &self.mode().name());
        field("os", &self.metrics.os);
        field("arch_bits", &usize::BITS);
        field("monotonic_clock", &"POSIX clock_gettime");
        field("multiplexing_api", &"epoll");
        field("atomicvar_api", &"rust");
        // Redis reports this when it was not built with GCC.
        field("gcc_version", &"0.0.0");
        field("process_id", &self.metrics.pid);
        field("process_supervised", &self.config.process.system.supervised);
        field("run_id", &self.run_id);
        field("tcp_port", &self.config.main_port());
        field("server_time_usec", &now.wall.0);
        field("uptime_in_seconds", &uptime);
        field("uptime_in_days", &(uptime / 86_400));
        // Cron runs ten times a second, regardless of `hz`.
        field("hz", &10);
        let hz = config::find("hz").map(|spec| self.config.value(spec)).unwrap_or_default();
        field("configured_hz", &String::from_utf8_lossy(hz.as_ref()));
        field("lru_clock", &(now.wall.secs() & 0xFF_FFFF));
        if let Some(until) = self.shutdown.deadline() {
            field("shutdown_in_milliseconds", &until.since(now.mono).as_millis());
        }
        field("executable", &self.metrics.executable);
        field("config_file", &self.config.process.source.path);
        field("io_threads_active", &u8::from(self.config.clients.io_threads > 1));
        field("availability_zone", &self.config.cluster.announce.zone);
        self.listener_fields(field);
        self.certificates.info(now, field);
    }

    /// Each kind of listener has a fixed number.
    fn listener_fields(&self, field: &mut Field<'_>) {
        let config = &self.config;
        let binds: String =
            config.bind.split_whitespace().map(|at| format!(",bind={at}")).collect();
        if config.port > 0 {
            field("listener0", &format_args!("name=tcp{binds},port={}", config.port));
        }
        if !config.process.unixsocket.is_empty() {
            field("listener1", &format_args!("name=unix,bind={}", config.process.unixsocket));
        }
        if config.tls.port > 0 {
            field("listener2", &format_args!("name=tls{binds},port={}", config.tls.port));
        }
    }

    fn clients_section(&self, asking: Option<&Session>, out: &Out, field: &mut Field<'_>) {
        let clients = self.count_clients(asking);
        field("connected_clients", &clients.connected);
        field("cluster_connections", &self.bus_traffic().connections);
        field("maxclients", &self.config.admission.max_clients);
        field("client_recent_max_input_buffer", &clients.largest_input);
        let outputs = self.sessions.iter().map(|session| out.queued(session.conn));
        field("client_recent_max_output_buffer", &outputs.max().unwrap_or(0));
        field("blocked_clients", &clients.blocked);
        field("tracking_clients", &self.tracking.counts()[0]);
        field("pubsub_clients", &clients.subscribed);
        field("clients_in_timeout_table", &clients.timed);
        field("watching_clients", &clients.watching);
        field("total_watched_keys", &clients.watched);
        field("total_blocking_keys", &self.blocking.keys());
        field("total_blocking_keys_on_nokey", &self.blocking.on_removal().len());
        let (reason, actions, millis) = self.pause.describe(self.turn_began);
        field("paused_reason", &reason);
        field("paused_actions", &actions);
        field("paused_timeout_milliseconds", &millis);
    }

    fn persistence_section(&self, now: Now, field: &mut Field<'_>) {
        let saving = self.snapshot.is_running();
        let (taken, all) = if saving { self.data.keyspace.snapshot_progress() } else { (0, 0) };
        let aside = self.primary_link.diskless_load_state();
        let [held, peak, last_saved] = self.snapshot.held();
        let (loaded, expired) = self.files.loaded();
        field("loading", &u8::from(self.is_loading()));
        field("async_loading", &u8::from(aside == Some(true)));
        field("current_cow_peak", &peak);
        field("current_cow_size", &held);
        // The value is current, not sampled in a child process.
        field("current_cow_size_age", &0);
        field("current_fork_perc", &format!("{:.2}", taken as f64 * 100.0 / all.max(1) as f64));
        field("current_save_keys_processed", &taken);
        field("current_save_keys_total", &all);
        field("rdb_changes_since_last_save", &self.data.changes);
        field("rdb_bgsave_in_progress", &u8::from(saving && !self.snapshot.is_base()));
        self.files.last_fields(field);
        field("rdb_current_bgsave_time_sec", &self.snapshot.seconds(now.mono));
        field("rdb_saves", &self.files.saves());
        field("rdb_last_cow_size", &last_saved);
        field("rdb_last_load_keys_expired", &expired);
        field("rdb_last_load_keys_loaded", &loaded);
        let progress = self.rewrite_progress(now);
        self.files.aof().fields(progress, now.mono, field);
        field("module_fork_in_progress", &0);
        field("module_fork_last_cow_size", &0);
        self.files.aof().size_fields(progress, field);
        if let Some((total, read)) = self.files.progress() {
            field("loading_total_bytes", &total);
            field("loading_loaded_bytes", &read);
        }
    }

    fn stats_section(&self, now: Now, field: &mut Field<'_>) {
        let statistics = &self.statistics;
        field("total_connections_received", &statistics.connections);
        field("total_commands_processed", &statistics.processed);
        let rate = |index| statistics.rates.mean(index);
        let kilobytes = |index| format!("{:.2}", rate(index) as f64 / 1024.0);
        field("instantaneous_ops_per_sec", &rate(0));
        field("total_net_input_bytes", &self.metrics.net_input);
        field("total_net_output_bytes", &self.metrics.net_output);
        let threads = || self.metrics.io_threads.iter();
        field("io_threaded_reads_processed", &threads().map(|thread| thread.reads).sum::<u64>());
        field("io_threaded_writes_processed", &threads().map(|thread| thread.writes).sum::<u64>());
        field("instantaneous_input_kbps", &kilobytes(1));
        field("instantaneous_output_kbps", &kilobytes(2));
        field("total_net_repl_input_bytes", &statistics.traffic.repl_input);
        field("total_net_repl_output_bytes", &statistics.traffic.repl_output);
        field("instantaneous_input_repl_kbps", &kilobytes(3));
        field("instantaneous_output_repl_kbps", &kilobytes(4));
        field("rejected_connections", &statistics.rejected_connections);
        let [full, partial, refused] = self.replica_links.counts();
        field("sync_full", &full);
        field("sync_partial_ok", &partial);
        field("sync_partial_err", &refused);
        field("expired_keys", &self.data.counters.expired);
        // Valkey's name and Redis's.
        field("expired_fields", &self.data.counters.expired_fields);
        field("expired_subkeys", &self.data.counters.expired_fields);
        let expiry = &statistics.expiry;
        field("expired_stale_perc", &format!("{:.2}", expiry.stale * 100.0));
        field("expired_time_cap_reached_count", &expiry.stops);
        let spent = statistics.micros(expiry.ticks) / 1000.0;
        field("expire_cycle_cpu_milliseconds", &(spent as u64));
        field("evicted_keys", &self.memory.evicted_keys());
        field("evicted_scripts", &self.scripting.evicted());
        field("stopped_scripts", &self.scripting.guard().stopped());
        field("long_reads", &self.long_reads.count());
        field("long_writes", &self.long_writes.count());
        field("throttled_requests", &self.user_pacing.throttled());
        let [total, current] = self.memory.exceeded_millis(now);
        field("total_eviction_exceeded_time", &total);
        field("current_eviction_exceeded_time", &current);
        field("keyspace_hits", &self.data.counters.hits);
        field("keyspace_misses", &self.data.counters.misses);
        let [channels, patterns, shards] = self.subscriptions.counts();
        field("pubsub_channels", &channels);
        field("pubsub_patterns", &patterns);
        field("pubsubshard_channels", &shards);
        let [_, keys, items, prefixes] = self.tracking.counts();
        field("tracking_total_keys", &keys);
        field("tracking_total_items", &items);
        field("tracking_total_prefixes", &prefixes);
        self.memory.defrag().info(now.mono, field);
        for name in ALWAYS_ZERO {
            field(name, &0);
        }
        field("slave_expires_tracked_keys", &self.data.local_keys.len());
        field("migrate_cached_sockets", &self.migrations.connections());
        field("total_error_replies", &statistics.error_replies);
        field("unexpected_error_replies", &statistics.unexpected);
        self.request_stats(field);
    }

    /// The part of the stats section about rejected requests, I/O and the event loop.
    fn request_stats(&self, field: &mut Field<'_>) {
        let statistics = &self.statistics;
        self.acl.log.counters().for_each(|(name, count)| field(name, &count));
        field("acl_access_denied_tls_cert", &self.sessions.unmatched_certificates);
        // Every payload is validated before use.
        let payloads = [CommandId::Restore, CommandId::RestoreAsking];
        let payloads: u64 = payloads.into_iter().map(|id| statistics.calls(id)).sum();
        field("dump_payload_sanitizations", &payloads);
        field("total_reads_processed", &statistics.traffic.reads);
        field("total_writes_processed", &statistics.traffic.writes);
        let [overflowed, evicted] = self.limits.counts();
        field("evicted_clients", &evicted);
        field("client_query_buffer_limit_disconnections", &statistics.traffic.oversized_queries);
        field("client_output_buffer_limit_disconnections", &overflowed);
        let turns = self.metrics.turns;
        field("eventloop_cycles", &turns.count);
        field("eventloop_duration_sum", &turns.total.as_micros());
        field("eventloop_duration_cmd_sum", &statistics.command_micros());
        let (cycles, busy_us) = (statistics.rates.mean(5), statistics.rates.mean(6));
        field("instantaneous_eventloop_cycles_per_sec", &cycles);
        field("instantaneous_eventloop_duration_usec", &busy_us.checked_div(cycles).unwrap_or(0));
        field("max_turn_us", &turns.longest.as_micros());
    }

    fn cpu_section(&self, field: &mut Field<'_>) {
        let metrics = &self.metrics;
        let seconds = |micros: u64| format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000);
        for (name, micros) in [
            ("used_cpu_sys", metrics.cpu.system_us),
            ("used_cpu_user", metrics.cpu.user_us),
            ("used_cpu_sys_main_thread", metrics.main_thread_cpu.system_us),
            ("used_cpu_user_main_thread", metrics.main_thread_cpu.user_us),
        ] {
            field(name, &seconds(micros));
        }
        // Holdfast never forks.
        for name in ["used_cpu_sys_children", "used_cpu_user_children"] {
            field(name, &"0.000000");
        }
        for (index, thread) in metrics.io_threads.iter().enumerate() {
            let IoThreadMetrics { clients, reads, writes, cpu } = thread;
            let (system, user) = (seconds(cpu.system_us), seconds(cpu.user_us));
            let cpu = format!("used_cpu_sys={system},used_cpu_user={user}");
            let value = format!("clients={clients},reads={reads},writes={writes},{cpu}");
            field(&format!("io_thread_{index}"), &value);
        }
    }

    fn command_section(&self, field: &mut Field<'_>) {
        for (spec, stats) in self.statistics.used() {
            let micros = self.statistics.micros(stats.ticks);
            let name = format!("cmdstat_{}", spec.full_name());
            let each = micros / stats.calls.max(1) as f64;
            field(
                &name,
                &format!(
                    "calls={},usec={:.0},usec_per_call={each:.2},rejected_calls={},failed_calls={}",
                    stats.calls, micros, stats.rejected, stats.failed
                ),
            );
        }
    }

    fn latency_section(&self, field: &mut Field<'_>) {
        let slow = &self.config.latency;
        if !slow.tracked {
            return;
        }
        for (spec, stats) in self.statistics.used().filter(|(_, stats)| stats.calls > 0) {
            let percentiles = slow.percentiles.split_whitespace().map(|percent| {
                let value = self.statistics.percentile(stats, percent.parse().unwrap_or(0.0));
                format!("p{percent}={value:.3}")
            });
            field(
                &format!("latency_percentiles_usec_{}", spec.full_name()),
                &percentiles.collect::<Vec<_>>().join(","),
            );
        }
    }

    fn keyspace_section(&self, now: Now, field: &mut Field<'_>) {
        for db in 0..self.data.keyspace.databases() {
            let keys = self.data.keyspace.len(db);
            if keys > 0 {
                let volatile = self.data.keyspace.volatile_len(db);
                let ttl = self.data.keyspace.average_ttl(db, now.wall.millis());
                // Parsers written for Redis 7.2 expect three values.
                let hashes = match self.data.keyspace.expiring_hashes(db) {
                    0 => String::new(),
                    count => format!(",subexpiry={count},keys_with_volatile_items={count}"),
                };
                field(
                    &format!("db{db}"),
                    &format!("keys={keys},expires={volatile},avg_ttl={ttl}{hashes}"),
                );
            }
        }
    }
}

/// `redis_build_id`: a hash of the version.
const BUILD: u64 = {
    let (text, mut hash, mut at) = (VERSION.as_bytes(), 0xCBF2_9CE4_8422_2325_u64, 0);
    while at < text.len() {
        hash = (hash ^ text[at] as u64).wrapping_mul(0x0100_0000_01B3);
        at += 1;
    }
    hash
};

/// Fields that are always 0: they count what Holdfast does not do, such as forking.
const ALWAYS_ZERO: &[&str] = &[
    "latest_fork_usec",
    "total_forks",
    "io_threaded_total_prefetch_batches",
    "io_threaded_total_prefetch_entries",
    "reply_buffer_shrinks",
    "reply_buffer_expands",
];
