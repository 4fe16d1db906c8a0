//! Turns the fields of a status into metrics.
//!
//! A field is exported only if `metrics.txt` or this file names it, so a new field cannot leak.

use crate::exporter::Program;
use crate::exporter::families::{Families, Labels, Sample};
use crate::exporter::table::{Kind, ROWS};
use machine::Status;
use std::collections::BTreeMap;

/// The prefixes of fields such as `db0:keys=1,expires=0`. For the table, that is the field `db`
/// with the value `db0`, followed by the fields `db.keys` and `db.expires`. The flag says whether
/// the name is a prefix and a number; otherwise the value omits the prefix.
const RECORDS: [(&str, bool); 7] = [
    ("db", true),
    ("slave", true),
    ("lossless_witness", true),
    ("clientstat", true),
    ("cmdstat_", false),
    ("spike_", false),
    ("output_limit_", false),
];
/// Empty databases are reported up to this number.
const MAX_EMPTY_DATABASES: u32 = 256;
/// The largest bucket of a latency histogram is 2 to this power, in microseconds.
const LARGEST_BUCKET: u32 = 20;

/// The metrics for a status; `None` if the machine has not answered.
pub(crate) fn metrics(program: Program, status: Option<&Status>) -> Families {
    let mut translation = Translation::default();
    let up = if program == Program::Proxy { "proxy_up" } else { "up" };
    translation.field(up, if status.is_some() { "1" } else { "0" });
    let Some(status) = status else { return translation.families };
    translation.field("ready", if status.not_ready.is_none() { "1" } else { "0" });
    translation.field("version", env!("CARGO_PKG_VERSION"));
    let lines = status.fields.lines();
    // A label may come from a later line, such as the role in `redis_instance_info`.
    for (name, value) in lines.clone().rev().filter_map(|line| line.split_once(':')) {
        translation.values.insert(name.into(), value.into());
    }
    let is_for_proxies = |line: &str| line.starts_with("process_net_");
    for line in lines.filter(|line| program == Program::Proxy || !is_for_proxies(line)) {
        translation.line(line);
    }
    translation.derived_fields();
    translation.families
}

#[derive(Default)]
struct Translation {
    /// The latest value of each field, for labels.
    values: BTreeMap<String, String>,
    families: Families,
}

impl Translation {
    fn line(&mut self, line: &str) {
        if let Some(rest) = line.strip_prefix("errorstat_") {
            return self.error(rest);
        }
        let Some((name, value)) = line.split_once(':') else { return };
        if let Some(command) = name.strip_prefix("latency_percentiles_usec_") {
            return self.percentiles(command, value);
        }
        if let Some(command) = name.strip_prefix("histogram_usec_") {
            return self.histogram(command, value);
        }
        for (prefix, is_numbered) in RECORDS {
            match name.strip_prefix(prefix) {
                Some(rest) if !is_numbered => return self.record(prefix, rest, value),
                Some(rest) if rest.parse::<u32>().is_ok() => {
                    return self.record(prefix, name, value);
                }
                _ => {}
            }
        }
        self.field(name, value);
    }

    fn record(&mut self, prefix: &str, subject: &str, text: &str) {
        let kind = prefix.trim_end_matches('_');
        let fields: BTreeMap<String, String> =
            pairs(text).map(|(name, value)| (format!("{kind}.{name}"), value.into())).collect();
        self.values.insert(kind.into(), subject.into());
        self.values.extend(fields.clone());
        for (name, value) in &fields {
            self.field(name, value);
        }
    }

    fn field(&mut self, name: &str, value: &str) {
        self.values.insert(name.into(), value.into());
        let number = number(value);
        let Some(rows) = ROWS.get(name) else {
            // As in redis_exporter, these keep their names. Some exist only after a first message.
            if let Some(number) = number.filter(|_| name.starts_with("cluster_")) {
                let metric = format!("redis_{}", name.replace('-', "_"));
                let help = format!("{name} in CLUSTER INFO or INFO.");
                self.families.add(&metric, &help, Vec::new(), Sample::Gauge(number));
            }
            return;
        };
        for row in rows {
            let sample = match (row.kind, number) {
                (Kind::Info, _) => Sample::Gauge(1.0),
                (Kind::Gauge, Some(number)) => Sample::Gauge(number / row.divisor),
                (Kind::Counter, Some(number)) => Sample::Counter(number / row.divisor),
                (_, None) => continue,
            };
            let labels = row.labels.iter().map(|(label, from)| (*label, self.label(from)));
            self.families.add(row.metric, &row.help, labels.collect(), sample);
        }
    }

    fn label(&self, from: &str) -> String {
        match from.strip_prefix('\'') {
            Some(constant) => constant.trim_end_matches('\'').into(),
            None => self.values.get(from).cloned().unwrap_or_default(),
        }
    }

    fn number(&self, field: &str) -> Option<f64> {
        number(self.values.get(field)?)
    }

    /// Counts errors by code. A script can put a key or value in its place, which must not leak.
    fn error(&mut self, line: &str) {
        let Some((word, count)) = line.rsplit_once(":count=") else { return };
        let is_code = (1..=32).contains(&word.len())
            && word.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
        self.record("errorstat", if is_code { word } else { "other" }, &format!("count={count}"));
    }

    /// A command's calls and their microseconds.
    fn totals(&self, command: &str) -> (f64, f64) {
        let text = self.values.get(&format!("cmdstat_{command}")).map_or("", String::as_str);
        let find = |wanted| pairs(text).find(|(name, _)| *name == wanted);
        let value = |name| find(name).and_then(|(_, value)| number(value)).unwrap_or(0.0);
        (value("calls"), value("usec"))
    }

    /// The series of redis_exporter's summary, whose quantiles are percentages.
    fn percentiles(&mut self, command: &str, text: &str) {
        let help = "Latency of each command since the start, in microseconds.";
        let (calls, micros) = self.totals(command);
        let mut add = |suffix: &str, labels: Labels, value| {
            let name = format!("redis_latency_percentiles_usec{suffix}");
            self.families.add(&name, help, labels, Sample::Gauge(value));
        };
        let by_command = || vec![("cmd", String::from(command))];
        // The same percentile may be configured twice.
        for (percent, value) in pairs(text).collect::<BTreeMap<_, _>>() {
            let mut labels = by_command();
            labels.push(("quantile", percent.trim_start_matches('p').into()));
            add("", labels, number(value).unwrap_or(0.0));
        }
        add("_count", by_command(), calls);
        add("_sum", by_command(), micros);
    }

    /// Reports empty buckets too: sums over commands or servers are wrong unless all have the same.
    fn histogram(&mut self, command: &str, text: &str) {
        let cumulative: Vec<(u64, u64)> = pairs(text)
            .filter_map(|(bound, calls)| Some((bound.parse().ok()?, calls.parse().ok()?)))
            .collect();
        let up_to = |limit: u64| {
            cumulative.iter().rfind(|(bound, _)| *bound <= limit).map_or(0, |(_, calls)| *calls)
        };
        let bounds = (0..=LARGEST_BUCKET).map(|power| 1 << power);
        let buckets = bounds.map(|bound| (bound as f64, up_to(bound) - up_to(bound / 2))).collect();
        let sample =
            Sample::Histogram { sum: self.totals(command).1, count: up_to(u64::MAX), buckets };
        let help = "Latency of each command, in microseconds.";
        self.families.add(
            "redis_commands_latencies_usec",
            help,
            vec![("cmd", command.into())],
            sample,
        );
    }

    fn derived_fields(&mut self) {
        if let Some((now, uptime)) =
            self.number("server_time_usec").zip(self.number("uptime_in_seconds"))
        {
            self.field("start_time", &((now / 1e6).floor() - uptime).to_string());
        }
        // Added to the samples of the databases that have keys.
        for db in 0..MAX_EMPTY_DATABASES.min(self.number("databases").unwrap_or(0.0) as u32) {
            self.record("db", &format!("db{db}"), "keys=0,expires=0");
        }
    }
}

fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split(',').filter_map(|pair| pair.split_once('='))
}

fn number(value: &str) -> Option<f64> {
    match value {
        "ok" | "up" => Some(1.0),
        "err" | "fail" | "down" | "replaced" => Some(0.0),
        _ => value.parse().ok(),
    }
}
