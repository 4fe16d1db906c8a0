//! The functions on dates and times. All of them use UTC.

use std::fmt::Write;

use chrono::format::{Parsed, StrftimeItems};
use chrono::{DateTime, Datelike, NaiveDate, Utc};

use super::functions::text;
use crate::value::Value;

const DEFAULT_FORMAT: &[u8] = b"%FT%TZ";

pub(super) fn from_seconds(seconds: f64) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp(seconds as i64, 0).filter(|_| seconds.is_finite())
}

pub(super) fn round_down(date: DateTime<Utc>, unit_seconds: i64) -> i64 {
    date.timestamp() - date.timestamp() % unit_seconds
}

pub(super) fn start_of_month(date: DateTime<Utc>) -> i64 {
    round_down(date, 86_400) - i64::from(date.day0()) * 86_400
}

pub(super) fn day_of_week(date: DateTime<Utc>) -> i64 {
    date.weekday().num_days_from_sunday().into()
}

/// `timefmt`: yields null for an invalid time or format.
pub(super) fn format(values: &[Value]) -> Option<Value> {
    let pattern = values.get(1).map_or(Some(DEFAULT_FORMAT), text)?;
    let formatted = || {
        let date = from_seconds(values[0].to_number()?)?;
        let mut formatted = String::new();
        write!(formatted, "{}", date.format(str::from_utf8(pattern).ok()?)).ok()?;
        (!formatted.is_empty()).then(|| Value::text(formatted.as_bytes()))
    };
    Some(formatted().unwrap_or(Value::Null))
}

/// `parsetime`: yields null if the text does not begin as the format says.
pub(super) fn parse(values: &[Value]) -> Option<Value> {
    let seconds = parse_seconds(text(&values[0])?, text(&values[1])?);
    Some(seconds.map_or(Value::Null, |seconds| Value::Number(seconds as f64)))
}

fn parse_seconds(input: &[u8], pattern: &[u8]) -> Option<i64> {
    let mut parsed = Parsed::new();
    let items = StrftimeItems::new(str::from_utf8(pattern).ok()?);
    chrono::format::parse_and_remainder(&mut parsed, str::from_utf8(input).ok()?, items).ok()?;
    if let Some(seconds) = parsed.timestamp() {
        return Some(seconds);
    }
    // The parts that the format lacks are those of a zeroed C `struct tm`: day 0 of January 1900.
    let date = parsed.to_naive_date().ok().or_else(|| {
        let (year, month) = (parsed.year().unwrap_or(1900), parsed.month().unwrap_or(1));
        match parsed.day() {
            Some(day) => NaiveDate::from_ymd_opt(year, month, day),
            None => NaiveDate::from_ymd_opt(year, month, 1)?.pred_opt(),
        }
    })?;
    let hour = parsed.hour_div_12().unwrap_or(0) * 12 + parsed.hour_mod_12().unwrap_or(0);
    let minute = date.and_hms_opt(hour, parsed.minute().unwrap_or(0), 0)?.and_utc().timestamp();
    Some(minute + i64::from(parsed.second().unwrap_or(0)))
}
