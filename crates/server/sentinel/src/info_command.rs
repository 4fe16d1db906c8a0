//! A Sentinel's own INFO reply.

use crate::group::Group;
use crate::sentinel::Sentinel;
use machine::{Instant, Now, ProcessMetrics};
use session::Mode;
use std::fmt::{Display, Write};

/// Counters and process statistics.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stats {
    /// When the process started.
    pub(crate) since: Instant,
    /// Readiness has been signalled to the supervisor.
    pub(crate) ready: bool,
    pub(crate) connections: u64,
    pub(crate) rejected: u64,
    pub(crate) commands: u64,
    pub(crate) metrics: ProcessMetrics,
}

const SECTIONS: [&str; 5] = ["server", "clients", "cpu", "stats", "sentinel"];

type Field<'f> = dyn FnMut(&str, &dyn Display) + 'f;

impl Sentinel {
    /// The text of INFO for these sections.
    pub(crate) fn info(&self, words: &[&[u8]], now: Now) -> String {
        let named = |name: &str| words.iter().any(|w| w.eq_ignore_ascii_case(name.as_bytes()));
        let all = words.is_empty() || ["all", "everything", "default"].into_iter().any(named);
        let mut text = String::new();
        for name in SECTIONS.into_iter().filter(|name| all || named(name)) {
            if !text.is_empty() {
                text.push_str("\r\n");
            }
            let title = if name == "cpu" { "CPU" } else { name };
            let title = title[..1].to_ascii_uppercase() + &title[1..];
            // Writing to a String cannot fail.
            let _ = write!(text, "# {title}\r\n");
            let mut field = |name: &str, value: &dyn Display| {
                let _ = write!(text, "{name}:{value}\r\n");
            };
            match name {
                "server" => self.server_section(now, &mut field),
                "clients" => {
                    field("connected_clients", &self.sessions.len());
                    field("maxclients", &self.server_config.admission.max_clients);
                    field("blocked_clients", &0);
                }
                "cpu" => self.cpu_section(&mut field),
                "stats" => {
                    field("total_connections_received", &self.stats.connections);
                    field("total_commands_processed", &self.stats.commands);
                    field("total_net_input_bytes", &self.stats.metrics.net_input);
                    field("total_net_output_bytes", &self.stats.metrics.net_output);
                    field("rejected_connections", &self.stats.rejected);
                    let [channels, patterns, _] = self.subscriptions.counts();
                    field("pubsub_channels", &channels);
                    field("pubsub_patterns", &patterns);
                    self.acl.log.counters().for_each(|(name, count)| field(name, &count));
                    field("acl_access_denied_tls_cert", &self.sessions.unmatched_certificates);
                }
                _ => self.sentinel_section(now.mono, &mut field),
            }
        }
        text
    }

    fn server_section(&self, now: Now, field: &mut Field<'_>) {
        let metrics = &self.stats.metrics;
        let uptime = now.mono.since(self.stats.since).as_millis() / 1000;
        field("redis_version", &self.server_config.version);
        field("server_name", &"holdfast");
        field("holdfast_version", &env!("CARGO_PKG_VERSION"));
        field("redis_mode", &Mode::Sentinel.name());
        field("os", &metrics.os);
        field("arch_bits", &usize::BITS);
        field("process_id", &metrics.pid);
        field("run_id", &self.server_config.run_id);
        field("tcp_port", &self.server_config.port);
        field("server_time_usec", &now.wall.0);
        field("uptime_in_seconds", &uptime);
        field("uptime_in_days", &(uptime / 86_400));
        field("executable", &metrics.executable);
        field("config_file", &self.server_config.path);
        if let Some(tls) = &self.server_config.tls {
            tls.certificates.info(now, field);
        }
    }

    fn cpu_section(&self, field: &mut Field<'_>) {
        let metrics = &self.stats.metrics;
        for (name, micros) in [
            ("used_cpu_sys", metrics.cpu.system_us),
            ("used_cpu_user", metrics.cpu.user_us),
            ("used_cpu_sys_main_thread", metrics.main_thread_cpu.system_us),
            ("used_cpu_user_main_thread", metrics.main_thread_cpu.user_us),
        ] {
            field(name, &format_args!("{}.{:06}", micros / 1_000_000, micros % 1_000_000));
        }
    }

    fn sentinel_section(&self, now: Instant, field: &mut Field<'_>) {
        let tilted = self.timer.tilted_for(now);
        let seconds = tilted.map_or(-1, |span| (span.as_millis() / 1000) as i64);
        let simulated = &self.settings.simulated;
        let flags = u8::from(simulated.after_election) | u8::from(simulated.after_promotion) << 1;
        field("sentinel_masters", &self.groups.len());
        field("sentinel_tilt", &u8::from(tilted.is_some()));
        field("sentinel_tilt_since_seconds", &seconds);
        field("sentinel_running_scripts", &self.scripts.running());
        field("sentinel_scripts_queue_length", &self.scripts.0.len());
        field("sentinel_simulate_failure_flags", &flags);
        for (index, group) in self.groups.values().enumerate() {
            let status = primary_status(group);
            let address = &group.primary.address;
            let (host, port) = (address.announced_host(self.settings.announce_names), address.port);
            let (name, replicas, voters) = (&group.name, group.replicas.len(), group.voters());
            let text = format_args!(
                "name={name},status={status},address={host}:{port},slaves={replicas},\
                 sentinels={voters}"
            );
            field(&format!("master{index}"), &text);
        }
    }
}

/// The `status` of a group's primary.
pub(crate) fn primary_status(group: &Group) -> &'static str {
    match (group.odown.now, group.primary.sdown.now) {
        (Some(_), _) => "odown",
        (None, Some(_)) => "sdown",
        (None, None) => "ok",
    }
}
