//! HOTKEYS.

use crate::clustering::parse_slot;
use crate::node::Node;
use crate::statistics::{HotKeys, Ranking, is_in_shard};
use machine::Now;
use std::ops::RangeInclusive;
use wire::bus::SlotSet;
use wire::command::CommandId;
use wire::number::parse_i64;
use wire::reply::Reply;
use wire::slot::SLOTS;

const HELP: &[&str] = &[
    "HOTKEYS <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>] \
     [SLOTS <count> <slot> ...]",
    "    Begin to look for the <k> keys with the most CPU time or traffic. The default is 10.",
    "STOP",
    "    End that, and keep the results.",
    "GET",
    "    Return the results so far.",
    "RESET",
    "    Discard the results, after STOP.",
    "HELP",
    "    Print this help.",
];

const TOO_FEW_SLOTS: &str = "ERR not enough slot numbers provided";

fn number(word: &[u8], range: RangeInclusive<i64>, error: &str) -> Result<u64, String> {
    let number = parse_i64(word).filter(|number| range.contains(number));
    number.map(i64::unsigned_abs).ok_or_else(|| format!("ERR {error}"))
}

/// Returns the arguments that follow the metrics.
fn parse_metrics<'a>(args: &'a [&'a [u8]], new: &mut HotKeys) -> Result<&'a [&'a [u8]], String> {
    let (count, rest) = match args {
        [name, count, rest @ ..] if name.eq_ignore_ascii_case(b"metrics") => (count, rest),
        _ => return Err("ERR METRICS parameter is required".into()),
    };
    let count = number(count, 1..=2, "METRICS count must be > 0 and <= 2")? as usize;
    for name in rest.iter().take(count).map(|word| word.to_ascii_uppercase()) {
        let ranking = match &name[..] {
            b"CPU" => &mut new.by_time,
            b"NET" => &mut new.by_traffic,
            _ => continue,
        };
        if ranking.replace(Ranking::default()).is_some() {
            return Err(format!("ERR METRICS {} defined more than once!", name.escape_ascii()));
        }
    }
    match rest.get(count..) {
        None => Err("ERR METRICS count does not match number of metric types provided".into()),
        Some(_) if new.by_time.is_none() && new.by_traffic.is_none() => {
            Err("ERR METRICS no valid metrics passed. Supported: CPU|NET".into())
        }
        Some(rest) => Ok(rest),
    }
}

impl Node {
    pub(super) fn hot_keys_command(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        now: Now,
        reply: &mut Reply<'_>,
    ) {
        let now = now.wall.millis();
        let active = self.statistics.hot_keys.as_mut().filter(|hot_keys| hot_keys.is_active(now));
        match (id, active) {
            (CommandId::HotkeysStart, Some(_)) => {
                reply.error("ERR hotkey tracking session already in progress");
            }
            (CommandId::HotkeysStart, None) => match self.parse_hot_keys(args, now) {
                Ok(new) => {
                    self.statistics.hot_keys = Some(Box::new(new));
                    reply.ok();
                }
                Err(error) => reply.error(&error),
            },
            (CommandId::HotkeysStop, Some(active)) => {
                active.ends = now;
                reply.ok();
            }
            (CommandId::HotkeysReset, Some(_)) => {
                reply.error("ERR hotkey tracking session in progress, stop tracking first");
            }
            (CommandId::HotkeysReset, None) => {
                self.statistics.hot_keys = None;
                reply.ok();
            }
            (CommandId::HotkeysHelp, _) => {
                reply.array(HELP.len());
                for line in HELP {
                    reply.simple(line);
                }
            }
            _ => match self.statistics.hot_keys.as_ref().filter(|_| id == CommandId::HotkeysGet) {
                Some(results) => self.reply_hot_keys(results, now, reply),
                None => reply.null(),
            },
        }
        self.track_hot_keys(now);
    }

    /// Every command is measured only while HOTKEYS collects.
    pub(crate) fn track_hot_keys(&mut self, now: u64) {
        let is_active =
            self.statistics.hot_keys.as_ref().is_some_and(|hot_keys| hot_keys.is_active(now));
        self.statistics.thresholds.tracks_keys = is_active;
        self.set_slow_ticks();
    }

    fn parse_hot_keys(&self, args: &[&[u8]], now: u64) -> Result<HotKeys, String> {
        let cpu_before = [self.metrics.cpu.user_us, self.metrics.cpu.system_us];
        let (count, sample_ratio, began, ends) = (10, 1, now, u64::MAX);
        let mut new =
            HotKeys { count, sample_ratio, began, ends, cpu_before, ..HotKeys::default() };
        let mut rest = parse_metrics(args, &mut new)?;
        while let [name, word, more @ ..] = rest {
            rest = more;
            match &name.to_ascii_lowercase()[..] {
                b"count" => {
                    new.count = number(word, 1..=64, "COUNT must be between 1 and 64")? as usize;
                }
                b"duration" => {
                    let error = "DURATION must be between 1 and 1000000";
                    new.ends = now + 1000 * number(word, 1..=1_000_000, error)?;
                }
                b"sample" => {
                    let range = 1..=i32::MAX.into();
                    new.sample_ratio = number(word, range, "SAMPLE ratio must be positive")?;
                }
                b"slots" if self.clustering.is_none() => {
                    return Err("ERR SLOTS parameter cannot be used in non-cluster mode".into());
                }
                b"slots" if new.slots.is_some() => {
                    return Err("ERR SLOTS parameter already specified".into());
                }
                b"slots" => {
                    let count = number(word, 1..=16384, "SLOTS count must be between 1 and 16384")?;
                    let slots = rest.split_off(..count as usize);
                    new.slots = Some(self.parse_own_slots(slots.ok_or(TOO_FEW_SLOTS)?)?);
                }
                _ => return Err("ERR syntax error".into()),
            }
        }
        if rest.is_empty() { Ok(new) } else { Err("ERR syntax error".into()) }
    }

    fn has_slot(&self, slot: u16) -> bool {
        let topology = self.clustering.as_ref().map(|cluster| cluster.topology());
        topology.is_none_or(|known| known.is_some_and(|topology| is_in_shard(topology, slot)))
    }

    fn parse_own_slots(&self, words: &[&[u8]]) -> Result<SlotSet, String> {
        let mut slots = SlotSet::default();
        for word in words {
            match parse_slot(word)? {
                slot if !self.has_slot(slot) => {
                    return Err(format!("ERR slot {slot} not handled by this node"));
                }
                slot if slots.contains(slot) => return Err("ERR duplicate slot number".into()),
                slot => slots.insert(slot),
            };
        }
        Ok(slots)
    }

    fn reply_hot_keys(&self, results: &HotKeys, now: u64, reply: &mut Reply<'_>) {
        let numbers = self.hot_key_totals(results, now);
        let rankings =
            [("by-cpu-time-us", &results.by_time), ("by-net-bytes", &results.by_traffic)];
        reply.array(1);
        reply.map(3 + numbers.len() + rankings.iter().filter(|entry| entry.1.is_some()).count());
        reply.field("tracking-active").integer(results.is_active(now).into());
        reply.field("sample-ratio").integer(results.sample_ratio as i64);
        let is_selected = |slot| {
            results.slots.as_ref().map_or_else(|| self.has_slot(slot), |slots| slots.contains(slot))
        };
        let slots: Vec<u16> = (0..SLOTS as u16).filter(|slot| is_selected(*slot)).collect();
        let runs: Vec<&[u16]> = slots.chunk_by(|a, b| a + 1 == *b).collect();
        reply.field("selected-slots").array(runs.len());
        for run in runs {
            let ends = &[run[0], run[run.len() - 1]][..run.len().min(2)];
            reply.array(ends.len());
            for slot in ends {
                reply.integer((*slot).into());
            }
        }
        for (name, value) in numbers {
            reply.field(name).integer(value as i64);
        }
        for (name, ranking) in rankings {
            let Some(top) = ranking.as_ref().map(|ranking| ranking.top(results.count)) else {
                continue;
            };
            reply.field(name).array(2 * top.len());
            for (key, weight) in top {
                let micros = || self.statistics.micros(weight) as u64;
                reply.bulk(key);
                reply.integer(if name.ends_with("us") { micros() } else { weight } as i64);
            }
        }
    }

    fn hot_key_totals(&self, results: &HotKeys, now: u64) -> Vec<(&'static str, u64)> {
        let [all, selected, sampled] = results.totals;
        let (has_slots, has_time) = (results.slots.is_some(), results.by_time.is_some());
        let is_sampled = has_slots && results.sample_ratio > 1;
        let micros = |ticks| self.statistics.micros(ticks) as u64;
        let ([user, system], cpu) = (results.cpu_before, &self.metrics.cpu);
        let traffic = results.by_traffic.as_ref().map(|ranking| ranking.total);
        let fields = [
            (is_sampled, "sampled-commands-selected-slots-us", micros(sampled.ticks)),
            (has_slots, "all-commands-selected-slots-us", micros(selected.ticks)),
            (true, "all-commands-all-slots-us", micros(all.ticks)),
            (is_sampled, "net-bytes-sampled-commands-selected-slots", sampled.bytes),
            (has_slots, "net-bytes-all-commands-selected-slots", selected.bytes),
            (true, "net-bytes-all-commands-all-slots", all.bytes),
            (true, "collection-start-time-unix-ms", results.began),
            (true, "collection-duration-ms", now.min(results.ends).saturating_sub(results.began)),
            (has_time, "total-cpu-time-user-ms", cpu.user_us.saturating_sub(user) / 1000),
            (has_time, "total-cpu-time-sys-ms", cpu.system_us.saturating_sub(system) / 1000),
            (traffic.is_some(), "total-net-bytes", traffic.unwrap_or(0)),
        ];
        fields.into_iter().filter(|field| field.0).map(|(_, name, value)| (name, value)).collect()
    }
}
