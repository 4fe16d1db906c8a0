//! Addresses, sizes and times as text.

use chrono::{DateTime, Datelike};
use client::{Address, Endpoint};

/// `host:port`, with brackets around an IPv6 address.
pub fn name(address: &Address) -> String {
    Endpoint::from(address).to_string()
}

/// A size in the units of Redis's directives, where a KB has 1024 bytes.
pub fn size(bytes: u64) -> String {
    let units = [("GB", 1u64 << 30), ("MB", 1 << 20), ("KB", 1 << 10)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => format!("{:.1} {name}", bytes as f64 / unit as f64),
        None => format!("{bytes} bytes"),
    }
}

/// Milliseconds, or seconds from one second on.
pub fn duration(ms: u64) -> String {
    match ms {
        ..1000 => format!("{ms} ms"),
        _ => format!("{:.1} s", ms as f64 / 1000.0),
    }
}

/// The date and time in UTC, or the number itself if it is after the year 9999.
pub fn date(unix_ms: u64) -> String {
    match DateTime::from_timestamp((unix_ms / 1000) as i64, 0) {
        Some(time) if time.year() <= 9999 => time.format("%Y-%m-%d %H:%M:%S UTC").to_string(),
        _ => unix_ms.to_string(),
    }
}

/// The same with milliseconds.
pub fn exact_date(unix_ms: u64) -> String {
    date(unix_ms).replace(" UTC", &format!(".{:03} UTC", unix_ms % 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_get_their_units() {
        assert_eq!([size(1023), size(1536), size(5 << 30)], ["1023 bytes", "1.5 KB", "5.0 GB"]);
        assert_eq!([duration(182), duration(3340)], ["182 ms", "3.3 s"]);
        assert_eq!(date(1_798_308_245_999), "2026-12-26 18:04:05 UTC");
        assert_eq!(date(253_402_300_799_999), "9999-12-31 23:59:59 UTC");
        assert_eq!(date(253_402_300_800_000), "253402300800000");
        assert_eq!(date(u64::MAX), u64::MAX.to_string());
    }
}
