//! Records what a command has cost in the command logs, the latency monitor and the slot
//! statistics. A fast command with a small request and reply does not get here.

use crate::clients::redacted_args;
use crate::clustering::common_slot;
use crate::node::Node;
use crate::statistics::Cost;
use crate::statistics::{LogType, SlotCounters};
use machine::Now;
use session::Session;
use std::ops::Range;
use wire::command::keys::uses::NOT_KEY;
use wire::command::{Command, flag, key_positions};

impl Node {
    /// Whether slot statistics need the cost of every command.
    pub(crate) fn counts_slots(&self) -> bool {
        let metrics = self.config.latency.slot_metrics;
        self.clustering.is_some() && (metrics.cpu || metrics.net)
    }

    /// Records a command that took `ticks`, and whose reply is at `reply` in the reply buffer.
    #[cold]
    pub(super) fn record_cost(
        &mut self,
        spec: &'static Command,
        session: &Session,
        args: &[&[u8]],
        ticks: u64,
        reply: Range<usize>,
        now: Now,
    ) {
        let event = if spec.flags.has(flag::FAST) { "fast-command" } else { "command" };
        self.statistics.record_latency(event, ticks, &self.config.latency, now.wall.secs());
        let shared = self.data.splices.iter().rev().take_while(|splice| splice.at > reply.start);
        let bytes_out = (reply.len() + shared.map(|value| value.range.len()).sum::<usize>()) as u64;
        let bytes_in = encoded_len(args);
        // A script's commands cause no traffic, and their time is part of the script's.
        let is_direct = !session.modes.script;
        if is_direct
            && self.counts_slots()
            && let Ok(Some(slot)) = common_slot(spec, args)
        {
            self.slot_stats.add(slot, SlotCounters { ticks, bytes_in, bytes_out });
        }
        if is_direct && self.statistics.thresholds.tracks_keys {
            self.record_keys(spec, args, Cost { ticks, bytes: bytes_in + bytes_out }, now);
        }
        if spec.flags.has(flag::SKIP_SLOWLOG) {
            return;
        }
        let (micros, config) = (self.statistics.micros(ticks) as u64, &self.config.latency);
        let all = [
            (LogType::Slow, ticks, micros, config.log_len),
            (LogType::LargeRequest, bytes_in, bytes_in, config.large_request.len),
            (LogType::LargeReply, bytes_out, bytes_out, config.large_reply.len),
        ];
        for (kind, cost, shown, len) in all.into_iter().take(if is_direct { 3 } else { 1 }) {
            let log = self.command_logs.log(kind);
            if cost >= log.threshold && len > 0 {
                let args: Vec<&[u8]> = redacted_args(spec.id, args).collect();
                let client = (session.remote(), session.label.name.clone());
                log.add(&args, now.wall.secs(), shown, client, len, config.entry);
            }
        }
    }

    fn record_keys(&mut self, spec: &Command, args: &[&[u8]], cost: Cost, now: Now) {
        let now = now.wall.millis();
        let Some(hot_keys) =
            self.statistics.hot_keys.as_mut().filter(|hot_keys| hot_keys.is_active(now))
        else {
            return self.track_hot_keys(now);
        };
        let keys = key_positions(spec, args).into_iter().filter(|key| key.uses & NOT_KEY == 0);
        let keys: Vec<&[u8]> = keys.filter_map(|key| args.get(key.index).copied()).collect();
        hot_keys.record(&keys, cost, self.random.number());
    }
}

/// The size of a request in RESP.
fn encoded_len(args: &[&[u8]]) -> u64 {
    let header = |len: usize| 4 + u64::from(len.checked_ilog10().unwrap_or(0));
    header(args.len())
        + args.iter().map(|arg| header(arg.len()) + arg.len() as u64 + 2).sum::<u64>()
}
