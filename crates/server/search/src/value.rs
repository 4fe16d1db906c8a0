//! The values of properties in results and expressions.

use std::cmp::Ordering;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use wire::reply::Reply;

/// A property's value. A property that a row lacks is `None`, which differs from `Null`.
///
/// `Ord` is the order of sorting and grouping. The operators of expressions convert their operands
/// instead.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Value {
    Null,
    Number(f64),
    Text(Arc<[u8]>),
    List(Arc<[Value]>),
}

impl Value {
    pub(crate) fn text(bytes: &[u8]) -> Value {
        Value::Text(bytes.into())
    }

    pub(crate) fn boolean(is_true: bool) -> Value {
        Value::Number(f64::from(is_true))
    }

    pub(crate) fn to_number(&self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(*number),
            Value::Text(text) => parse_number(text),
            Value::Null | Value::List(_) => None,
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(items) => !items.is_empty(),
        }
    }

    pub(crate) fn footprint(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Null | Value::Number(_) => 0,
                Value::Text(text) => 16 + text.len(),
                Value::List(items) => 16 + items.iter().map(Value::footprint).sum::<usize>(),
            }
    }

    pub(crate) fn write(&self, reply: &mut Reply<'_>) {
        match self {
            Value::Null => reply.null(),
            Value::Number(number) => reply.bulk(format_number(*number).as_bytes()),
            Value::Text(text) => reply.bulk(text),
            Value::List(items) => {
                reply.array(items.len());
                for item in items.iter() {
                    item.write(reply);
                }
            }
        }
    }

    fn type_rank(&self) -> u8 {
        match self {
            Value::Null => 0,
            Value::Number(_) => 1,
            Value::Text(_) => 2,
            Value::List(_) => 3,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Number(left), Value::Number(right)) => {
                left.partial_cmp(right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
            }
            (Value::Text(left), Value::Text(right)) => left.cmp(right),
            (Value::List(left), Value::List(right)) => left.cmp(right),
            _ => self.type_rank().cmp(&other.type_rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

/// Parses a decimal number or an infinity.
pub(crate) fn parse_number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

/// Formats as Redis's search does: an integer in full, and any other number like C's `%.12g`.
pub(crate) fn format_number(number: f64) -> String {
    if number.is_nan() {
        return "nan".into();
    }
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.11e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if (-4..12).contains(&exponent) {
        let decimals = (11 - exponent) as usize;
        return trim_zeros(&format!("{number:.decimals$}")).into();
    }
    format!("{}e{exponent:+03}", trim_zeros(digits))
}

fn trim_zeros(digits: &str) -> &str {
    if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits }
}
