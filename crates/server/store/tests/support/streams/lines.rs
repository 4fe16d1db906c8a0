//! Random commands on the stream `s`, about IDs near those that it has.

use machine::Rng;

pub(crate) struct Lines {
    pub(crate) rng: Rng,
    /// Of the newest entry, or 0 before the first command.
    pub(crate) ms: u64,
    /// Whether replies may depend on the time.
    pub(crate) timed: bool,
}

impl Lines {
    pub(crate) fn new(seed: u64) -> Self {
        // Long runs name other seeds for all property tests.
        let run = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|run| run.parse::<u64>().ok());
        Lines { rng: Rng::new(seed ^ run.unwrap_or(1) << 16), ms: 0, timed: true }
    }

    pub(crate) fn without_time(seed: u64) -> Self {
        Lines { timed: false, ..Lines::new(seed) }
    }

    pub(crate) fn pick(&mut self, words: &[&'static str]) -> &'static str {
        words[self.rng.below(words.len() as u64) as usize]
    }

    pub(crate) fn id(&mut self) -> String {
        let reach = 1 << self.rng.below(10);
        format!("{}-{}", self.ms.saturating_sub(self.rng.below(reach)), self.rng.below(2))
    }

    pub(crate) fn entry(&mut self) -> String {
        self.ms += self.rng.below(3).min(1);
        let value = self.pick(&["0", "-70000", "text", "007", "-9223372036854775808"]);
        let more =
            self.pick(&["", "", "", " b 2", " a again", " 5 a-longer-value-than-the-others"]);
        format!("{}-{} a {value}{more}", self.ms, self.rng.below(2))
    }

    /// A command that the model supports.
    pub(crate) fn plain(&mut self) -> String {
        if self.ms == 0 {
            self.ms = 1;
            return String::from("xadd s 1-0 a first");
        }
        let (id, other, count) = (self.id(), self.id(), 1 + self.rng.below(9));
        let group = self.pick(&["g", "g", "h"]);
        let crowd = 1 << self.rng.below(8);
        let name = format!("c{}", self.rng.below(crowd));
        let idle = if self.timed { self.pick(&["0", "40"]) } else { "0" };
        match self.rng.below(200) {
            0 => format!("xgroup setid s {group} {id}"),
            1 if count == 1 => format!("xgroup destroy s {group}"),
            1 => format!("xgroup delconsumer s {group} {name}"),
            2 if count < 3 => format!("xtrim s minid {id}"),
            2 => format!("xtrim s maxlen {}", count * 40),
            3..8 => format!("xgroup create s {group} {id}"),
            8..16 => format!("xdel s {id} {other}"),
            16..24 => format!("xrange s {id} {other} count {count}"),
            24..32 => format!("xrevrange s {id} {other} count {count}"),
            32..38 => format!("xread count {count} streams s {id}"),
            38..65 => format!("xreadgroup group {group} {name} count {count} streams s >"),
            65..72 => format!("xreadgroup group {group} {name} count {count} streams s {id}"),
            72..87 => format!("xack s {group} {id} {other}"),
            87..95 => format!("xclaim s {group} {name} {idle} {id} {other}"),
            95..102 => format!("xautoclaim s {group} {name} {idle} {id} count {count}"),
            102..107 if self.timed => format!("xpending s {group} {id} {other} 99"),
            107..112 if self.timed => format!("xpending s {group} {id} {other} 99 {name}"),
            112..115 => String::from("xlen s"),
            _ => format!("xadd s {}", self.entry()),
        }
    }

    /// The same, or one with rarer options.
    pub(crate) fn any(&mut self) -> String {
        let (plain, id, count) = (self.plain(), self.id(), self.rng.below(90));
        match self.rng.below(70) {
            _ if self.ms == 1 => plain,
            0 => format!("xadd s maxlen ~ {count} {}", self.entry()),
            1 => format!("xadd s nomkstream minid ~ {id} limit 9 {}", self.entry()),
            2 => format!("xtrim s maxlen ~ {count} limit 15"),
            3 => format!("xadd s {}-* a b", self.ms),
            4 => String::from("xreadgroup group g quiet noack count 2 streams s s > 0"),
            5 => format!("xclaim s g c1 0 {id} force justid retrycount {count} idle 500"),
            6 => format!("xclaim s h c2 0 {id} lastid {}", self.id()),
            7 => format!("xsetid s {}-9 entriesadded {}", self.ms, count * 9),
            8 => format!("xrevrange s ({id} - count {}", count % 3),
            9 => String::from("xpending s g"),
            _ => plain,
        }
    }

    /// The same, or a command of Redis 8.8.
    pub(crate) fn newest(&mut self) -> String {
        let (any, ids) = (self.any(), format!("ids 2 {} {}", self.id(), self.id()));
        let (group, count) = (self.pick(&["g", "g", "h"]), self.rng.below(60));
        let references = self.pick(&["keepref", "delref", "acked"]);
        let mode = self.pick(&["silent", "fail", "FATAL"]);
        let option = self.pick(&["", "", "", " force", " retrycount 3", " retrycount -1", " zz"]);
        // Without time, only released entries have been idle for this long.
        let idle = if self.timed { self.pick(&["0", "40"]) } else { "1000000000000" };
        match self.rng.below(if self.timed { 44 } else { 40 }) {
            _ if self.ms == 1 => any,
            0..2 => format!("xdelex s {references} {ids}"),
            2..5 => format!("xackdel s {group} {ids} {references}"),
            5..10 => format!("xnack s {group} {mode} {ids}{option}"),
            10..12 => format!("xreadgroup group {group} c1 count 3 claim {idle} streams s >"),
            12 if count < 20 => format!("xtrim s maxlen {} {references}", count + 20),
            12 => format!("xtrim s {references} maxlen ~ {count} limit 15"),
            13 => format!("xadd s {references} maxlen {} {}", count + 30, self.entry()),
            14 => String::from("xread streams s +"),
            40..44 => format!("xidmprecord s p{} i{count} {}", count % 3, self.id()),
            _ => any,
        }
    }
}
