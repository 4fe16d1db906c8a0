//! Random commands on the hashes `a` and `b`, with field expiries.

use machine::Rng;

/// Generates commands. Times are multiples of `unit` milliseconds from `base`.
pub(crate) struct HashLines {
    pub(crate) rng: Rng,
    /// The number of different field names.
    pub(crate) width: u64,
    pub(crate) unit: u64,
}

impl HashLines {
    pub(crate) fn pick(&mut self, words: &[&'static str]) -> &'static str {
        words[self.rng.below(words.len() as u64) as usize]
    }

    fn field(&mut self) -> String {
        // Some names are integers, which packs encode differently.
        let number = self.rng.below(self.width);
        if number.is_multiple_of(3) { number.to_string() } else { format!("f{number}") }
    }

    fn value(&mut self) -> String {
        match self.rng.below(200) {
            0 => "long".repeat(200),
            _ => self.pick(&["1", "-70000", "text", "007"]).into(),
        }
    }

    /// `FIELDS n field ...`, with values or without.
    fn fields(&mut self, with_values: bool) -> String {
        let count = 1 + self.rng.below(4);
        (0..count).fold(format!("fields {count}"), |text, _| {
            if with_values {
                format!("{text} {} {}", self.field(), self.value())
            } else {
                format!("{text} {}", self.field())
            }
        })
    }

    /// A valid command whose reply does not depend on the order of fields.
    pub(crate) fn valid(&mut self, base: u64) -> String {
        let (key, field, value) = (self.pick(&["a", "a", "b"]), self.field(), self.value());
        let at = if self.rng.below(20) == 0 { 5 } else { base + self.unit * self.rng.below(200) };
        let (fields, pairs) = (self.fields(false), self.fields(true));
        let condition = self.pick(&["", "", "", "nx ", "xx ", "gt ", "lt "]);
        let must = self.pick(&["", "", "", "fnx ", "fxx ", "nx ", "xx "]);
        match self.rng.below(30) {
            0..5 => format!("hset {key} {field} {value}"),
            5 => format!("hsetnx {key} {field} {value}"),
            6 => format!("hincrby {key} {field} 3"),
            7 => format!("hdel {key} {field} {}", self.field()),
            8 => format!("hgetdel {key} {fields}"),
            9 => format!("hget {key} {field}"),
            10..12 => format!("hpexpiretime {key} {fields}"),
            12..14 => format!("hpersist {key} {fields}"),
            14..20 => format!("hpexpireat {key} {at} {condition}{fields}"),
            20 => format!("hgetex {key} {}{fields}", self.pick(&["", "persist "])),
            21 => format!("hgetex {key} pxat {at} {fields}"),
            22..24 => format!("hsetex {key} {must}{}{pairs}", self.pick(&["", "keepttl "])),
            _ => format!("hsetex {key} {must}pxat {at} {pairs}"),
        }
    }
}
