//! Conversions between the typed fields of [`Config`](super::Config) and their text.

use machine::{LineFormat, TimestampFormat};
use session::Allowed;
use store::evict::EvictionOrder;
use store::rdb::Vendor;
use store::thresholds::VersionCheck;
use wire::number;

/// A typed value with a normalised byte form.
pub(crate) trait Field {
    /// The value as CONFIG GET shows it.
    fn show(&self) -> Vec<u8>;
    /// Sets it from the normalised form.
    fn take(&mut self, value: &[u8]);
}

/// Any bytes, such as a password in Latin-1.
impl Field for Vec<u8> {
    fn show(&self) -> Vec<u8> {
        self.clone()
    }

    fn take(&mut self, value: &[u8]) {
        *self = value.into();
    }
}

/// A typed value whose normalised form is UTF-8.
pub(crate) trait Text {
    /// The value as CONFIG GET shows it.
    fn show(&self) -> String;
    /// Sets it from the normalised form.
    fn take(&mut self, text: &str);
}

impl<T: Text> Field for T {
    fn show(&self) -> Vec<u8> {
        Text::show(self).into_bytes()
    }

    fn take(&mut self, value: &[u8]) {
        // The directive's `Kind` has checked that the value is UTF-8.
        Text::take(self, &String::from_utf8_lossy(value));
    }
}

impl Text for bool {
    fn show(&self) -> String {
        String::from(if *self { "yes" } else { "no" })
    }

    fn take(&mut self, text: &str) {
        *self = text == "yes";
    }
}

impl Text for String {
    fn show(&self) -> String {
        self.clone()
    }

    fn take(&mut self, text: &str) {
        *self = text.into();
    }
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Text for $type {
            fn show(&self) -> String {
                self.to_string()
            }

            fn take(&mut self, text: &str) {
                // The value is within the directive's bounds, which the type can hold.
                *self = text.parse().unwrap_or(<$type>::MAX);
            }
        }
    )*};
}

numbers!(u16, u32, u64, usize, i64);

/// The values of `log-format`, in the order of [`LineFormat`].
pub(crate) const LINE_FORMATS: [&str; 3] = ["legacy", "logfmt", "json"];

impl Text for LineFormat {
    fn show(&self) -> String {
        LINE_FORMATS[*self as usize].into()
    }

    fn take(&mut self, text: &str) {
        *self = match text {
            "logfmt" => LineFormat::Logfmt,
            "json" => LineFormat::Json,
            _ => LineFormat::Legacy,
        };
    }
}

/// The values of `log-timestamp-format`, in the order of [`TimestampFormat`].
pub(crate) const TIMESTAMP_FORMATS: [&str; 3] = ["legacy", "iso8601", "milliseconds"];

impl Text for TimestampFormat {
    fn show(&self) -> String {
        TIMESTAMP_FORMATS[*self as usize].into()
    }

    fn take(&mut self, text: &str) {
        *self = match text {
            "iso8601" => TimestampFormat::Iso8601,
            "milliseconds" => TimestampFormat::Milliseconds,
            _ => TimestampFormat::Legacy,
        };
    }
}

/// `maxmemory-policy`: which keys are evicted first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Policy {
    /// The eviction order; `None` for `noeviction`.
    pub order: Option<EvictionOrder>,
    /// Whether only keys with a TTL are evicted.
    pub volatile: bool,
    /// It is one of Redis's "least recently modified" policies, for which LRU stands in.
    pub lrm: bool,
}

impl Policy {
    /// `noeviction`.
    pub const NONE: Policy = Policy { order: None, volatile: false, lrm: false };

    /// The names, in the order in which Redis lists them.
    pub(crate) const NAMES: [&'static str; 10] = [
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
        "volatile-lrm",
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-random",
        "allkeys-lrm",
        "noeviction",
    ];

    /// Its name.
    pub fn name(self) -> &'static str {
        match (self.volatile, self.order) {
            (true, _) if self.lrm => "volatile-lrm",
            (false, _) if self.lrm => "allkeys-lrm",
            (true, Some(EvictionOrder::Lru)) => "volatile-lru",
            (true, Some(EvictionOrder::Lfu)) => "volatile-lfu",
            (true, Some(EvictionOrder::Random)) => "volatile-random",
            (_, Some(EvictionOrder::Ttl)) => "volatile-ttl",
            (false, Some(EvictionOrder::Lru)) => "allkeys-lru",
            (false, Some(EvictionOrder::Lfu)) => "allkeys-lfu",
            (false, Some(EvictionOrder::Random)) => "allkeys-random",
            (_, None) => "noeviction",
        }
    }
}

impl Text for Policy {
    fn show(&self) -> String {
        String::from(self.name())
    }

    fn take(&mut self, text: &str) {
        let order = match text.rsplit('-').next() {
            Some("lru" | "lrm") => Some(EvictionOrder::Lru),
            Some("lfu") => Some(EvictionOrder::Lfu),
            Some("random") => Some(EvictionOrder::Random),
            Some("ttl") => Some(EvictionOrder::Ttl),
            _ => None,
        };
        *self =
            Policy { order, volatile: text.starts_with("volatile"), lrm: text.ends_with("lrm") };
    }
}

impl Text for Vendor {
    fn show(&self) -> String {
        String::from(match self {
            Vendor::Redis => "redis",
            Vendor::Valkey => "valkey",
        })
    }

    fn take(&mut self, text: &str) {
        *self = if text == "valkey" { Vendor::Valkey } else { Vendor::Redis };
    }
}

impl Text for VersionCheck {
    fn show(&self) -> String {
        String::from(if *self == VersionCheck::Strict { "strict" } else { "relaxed" })
    }

    fn take(&mut self, text: &str) {
        *self = if text == "strict" { VersionCheck::Strict } else { VersionCheck::Relaxed };
    }
}

impl Text for Allowed {
    fn show(&self) -> String {
        String::from(match self {
            Allowed::No => "no",
            Allowed::Yes => "yes",
            Allowed::Local => "local",
        })
    }

    fn take(&mut self, text: &str) {
        *self = match text {
            "yes" => Allowed::Yes,
            "local" => Allowed::Local,
            _ => Allowed::No,
        };
    }
}

/// `cluster-slot-stats-enabled`: the groups of metrics that CLUSTER SLOT-STATS reports.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SlotMetrics {
    /// `cpu-usec`.
    pub cpu: bool,
    /// `network-bytes-in` and `network-bytes-out`.
    pub net: bool,
    /// `memory-bytes`.
    pub mem: bool,
}

impl Text for SlotMetrics {
    fn show(&self) -> String {
        let groups = [(self.cpu, "cpu"), (self.net, "net"), (self.mem, "mem")];
        let names: Vec<&str> = groups.iter().filter(|(on, _)| *on).map(|(_, name)| *name).collect();
        match names.len() {
            0 => String::from("no"),
            3 => String::from("yes"),
            _ => names.join(" "),
        }
    }

    fn take(&mut self, text: &str) {
        let has = |group| text.contains("yes") || text.contains(group);
        *self = SlotMetrics { cpu: has("cpu"), net: has("net"), mem: has("mem") };
    }
}

/// Bytes, or a percentage of `maxmemory`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SizeOrPercent {
    /// A number of bytes.
    Bytes(u64),
    /// A percentage.
    Percent(u64),
}

impl SizeOrPercent {
    /// The limit in bytes, where `of` is `maxmemory`; 0 means no limit.
    pub fn bytes(self, of: u64) -> u64 {
        match self {
            SizeOrPercent::Bytes(bytes) => bytes,
            SizeOrPercent::Percent(percent) => (u128::from(of) * u128::from(percent) / 100) as u64,
        }
    }
}

impl Text for SizeOrPercent {
    fn show(&self) -> String {
        match self {
            SizeOrPercent::Bytes(bytes) => bytes.to_string(),
            SizeOrPercent::Percent(percent) => format!("{percent}%"),
        }
    }

    fn take(&mut self, text: &str) {
        let value = |text: &str| number::parse_u64(text.as_bytes()).unwrap_or(0);
        *self = match text.strip_suffix('%') {
            Some(percent) => SizeOrPercent::Percent(value(percent)),
            None => SizeOrPercent::Bytes(value(text)),
        };
    }
}

/// The output buffer limit of one client class; 0 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OutputLimit {
    /// The size in bytes at which the client is disconnected immediately.
    pub hard: u64,
    /// The size in bytes at which it is disconnected after `seconds`.
    pub soft: u64,
    /// How long it may exceed the soft limit.
    pub seconds: u64,
}

/// `client-output-buffer-limit`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OutputLimits {
    /// Ordinary clients.
    pub normal: OutputLimit,
    /// Replicas.
    pub replica: OutputLimit,
    /// Subscribers.
    pub pubsub: OutputLimit,
}

impl OutputLimits {
    /// Redis's defaults.
    pub const DEFAULT: OutputLimits = OutputLimits {
        normal: OutputLimit { hard: 0, soft: 0, seconds: 0 },
        replica: OutputLimit { hard: 256 << 20, soft: 64 << 20, seconds: 60 },
        pubsub: OutputLimit { hard: 32 << 20, soft: 8 << 20, seconds: 60 },
    };

    pub(crate) fn to_text(self) -> String {
        let one =
            |name: &str, l: OutputLimit| format!("{name} {} {} {}", l.hard, l.soft, l.seconds);
        [one("normal", self.normal), one("slave", self.replica), one("pubsub", self.pubsub)]
            .join(" ")
    }

    pub(crate) fn from_text(text: &str) -> Self {
        let numbers: Vec<u64> =
            text.split(' ').filter_map(|word| number::parse_u64(word.as_bytes())).collect();
        let limit = |at: usize| match numbers.get(at * 3..at * 3 + 3) {
            Some(&[hard, soft, seconds]) => OutputLimit { hard, soft, seconds },
            _ => OutputLimit::default(),
        };
        OutputLimits { normal: limit(0), replica: limit(1), pubsub: limit(2) }
    }
}

impl Text for OutputLimits {
    fn show(&self) -> String {
        self.to_text()
    }

    fn take(&mut self, text: &str) {
        *self = OutputLimits::from_text(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentage_is_relative_to_the_total() {
        assert_eq!(SizeOrPercent::Percent(5).bytes(2000), 100);
        assert_eq!(SizeOrPercent::Percent(100).bytes(u64::MAX), u64::MAX);
        assert_eq!(SizeOrPercent::Percent(5).bytes(0), 0);
        assert_eq!(SizeOrPercent::Bytes(7).bytes(2000), 7);
    }
}
