//! CLUSTER SLOT-STATS.

use crate::clustering::parse_slot;
use crate::node::Node;
use crate::statistics::is_in_shard;
use cluster::Topology;
use wire::number::parse_i64;
use wire::reply::Reply;
use wire::slot::SLOTS;

#[derive(Clone, Copy)]
enum Metric {
    Keys,
    Memory,
    Cpu,
    BytesIn,
    BytesOut,
}

impl Node {
    /// Reports the slots of this node's shard that the arguments select.
    pub(super) fn slot_stats(&self, topology: &Topology, args: &[&[u8]], reply: &mut Reply<'_>) {
        let slots = match self.select_slots(topology, args) {
            Ok(slots) => slots,
            Err(error) => return reply.error(&error),
        };
        let metrics = self.enabled_metrics();
        reply.array(slots.len());
        for slot in slots {
            reply.array(2);
            reply.integer(i64::from(slot));
            reply.map(metrics.len());
            for (name, metric) in &metrics {
                reply.field(name).integer(self.slot_metric(slot, *metric));
            }
        }
    }

    fn select_slots(&self, topology: &Topology, args: &[&[u8]]) -> Result<Vec<u16>, String> {
        let own = |slot: &u16| is_in_shard(topology, *slot);
        match (args[2].to_ascii_lowercase().as_slice(), &args[3..]) {
            (b"slotsrange", [first, last]) => match (parse_slot(first)?, parse_slot(last)?) {
                (first, last) if first <= last => Ok((first..=last).filter(own).collect()),
                (first, last) => Err(format!(
                    "ERR Start slot number {first} is greater than end slot number {last}"
                )),
            },
            (b"orderby", [name, options @ ..]) => {
                let mut metrics = self.enabled_metrics().into_iter();
                let named =
                    metrics.find(|(metric, _)| name.eq_ignore_ascii_case(metric.as_bytes()));
                let (_, metric) = named.ok_or("ERR Unrecognized sort metric for ORDERBY.")?;
                let (limit, sign) = parse_order(options)?;
                let mut slots: Vec<u16> = (0..SLOTS as u16).filter(own).collect();
                slots.sort_by_cached_key(|slot| sign * self.slot_metric(*slot, metric));
                slots.truncate(limit);
                Ok(slots)
            }
            _ => Err(super::cluster::syntax_error(args[1])),
        }
    }

    fn enabled_metrics(&self) -> Vec<(&'static str, Metric)> {
        let enabled = self.config.latency.slot_metrics;
        let all = [
            (true, ("key-count", Metric::Keys)),
            (enabled.mem, ("memory-bytes", Metric::Memory)),
            (enabled.cpu, ("cpu-usec", Metric::Cpu)),
            (enabled.net, ("network-bytes-in", Metric::BytesIn)),
            (enabled.net, ("network-bytes-out", Metric::BytesOut)),
        ];
        all.into_iter().filter_map(|(is_on, metric)| is_on.then_some(metric)).collect()
    }

    fn slot_metric(&self, slot: u16, metric: Metric) -> i64 {
        let tables = self.data.keyspace.tables_of(slot);
        let counters = self.slot_stats.get(slot);
        match metric {
            Metric::Keys => tables.map(|(_, table)| table.len() as i64).sum(),
            Metric::Memory => tables.map(|(_, table)| table.footprint() as i64).sum(),
            Metric::Cpu => self.statistics.micros(counters.ticks) as i64,
            Metric::BytesIn => counters.bytes_in as i64,
            Metric::BytesOut => counters.bytes_out as i64,
        }
    }
}

/// Parses the options of ORDERBY: the limit, and 1 for ascending order or -1 for descending.
fn parse_order(options: &[&[u8]]) -> Result<(usize, i64), &'static str> {
    const BAD_LIMIT: &str =
        "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).";
    let (mut limit, mut sign) = (None, None);
    let mut words = options.iter();
    while let Some(word) = words.next() {
        let repeated = match word.to_ascii_lowercase().as_slice() {
            b"asc" => sign.replace(1).is_some(),
            b"desc" => sign.replace(-1).is_some(),
            b"limit" => {
                let count = parse_i64(words.next().ok_or("ERR syntax error")?);
                let count = count.filter(|count| (1..=SLOTS as i64).contains(count));
                limit.replace(count.ok_or(BAD_LIMIT)? as usize).is_some()
            }
            _ => return Err("ERR syntax error"),
        };
        if repeated {
            return Err("ERR Multiple filters of the same type are disallowed.");
        }
    }
    Ok((limit.unwrap_or(SLOTS), sign.unwrap_or(-1)))
}
