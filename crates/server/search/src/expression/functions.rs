//! The functions of expressions.

use std::ops::RangeInclusive;

use chrono::{DateTime, Datelike, Utc};
use memchr::memmem;

use super::{Expression, time};
use crate::error::quoted;
use crate::index::Point;
use crate::value::{Value, format_number};
use crate::{Budget, Error, limits, words};

/// A function that expressions can call.
#[derive(Debug)]
pub(crate) struct Function {
    name: &'static str,
    arity: RangeInclusive<usize>,
    body: Body,
}

#[derive(Debug)]
enum Body {
    Exists,
    Case,
    /// Yields NaN for an argument that is not a number.
    Math(fn(f64) -> f64),
    /// Yields null for an argument that is not a Unix time.
    Calendar(fn(DateTime<Utc>) -> i64),
    /// Yields `None` for an argument of the wrong type.
    General(fn(&[Value]) -> Option<Value>),
}

const fn function(name: &'static str, arity: RangeInclusive<usize>, body: Body) -> Function {
    Function { name, arity, body }
}

static FUNCTIONS: [Function; 31] = [
    function("exists", 1..=1, Body::Exists),
    function("case", 3..=3, Body::Case),
    function("abs", 1..=1, Body::Math(f64::abs)),
    function("ceil", 1..=1, Body::Math(f64::ceil)),
    function("exp", 1..=1, Body::Math(f64::exp)),
    function("floor", 1..=1, Body::Math(f64::floor)),
    function("log", 1..=1, Body::Math(f64::ln)),
    function("log2", 1..=1, Body::Math(f64::log2)),
    function("sqrt", 1..=1, Body::Math(f64::sqrt)),
    function("minute", 1..=1, Body::Calendar(|date| time::round_down(date, 60))),
    function("hour", 1..=1, Body::Calendar(|date| time::round_down(date, 3600))),
    function("day", 1..=1, Body::Calendar(|date| time::round_down(date, 86_400))),
    function("month", 1..=1, Body::Calendar(time::start_of_month)),
    function("dayofweek", 1..=1, Body::Calendar(time::day_of_week)),
    function("dayofmonth", 1..=1, Body::Calendar(|date| date.day().into())),
    function("dayofyear", 1..=1, Body::Calendar(|date| date.ordinal0().into())),
    function("monthofyear", 1..=1, Body::Calendar(|date| date.month0().into())),
    function("year", 1..=1, Body::Calendar(|date| date.year().into())),
    function("timefmt", 1..=2, Body::General(time::format)),
    function("parsetime", 2..=2, Body::General(time::parse)),
    function("lower", 1..=1, Body::General(lower)),
    function("upper", 1..=1, Body::General(upper)),
    function("strlen", 1..=1, Body::General(length)),
    function("startswith", 2..=2, Body::General(starts_with)),
    function("contains", 2..=2, Body::General(count_occurrences)),
    function("substr", 3..=3, Body::General(substring)),
    function("format", 1..=usize::MAX, Body::General(format)),
    function("split", 1..=3, Body::General(split)),
    function("to_number", 1..=1, Body::General(to_number)),
    function("to_str", 1..=1, Body::General(to_string)),
    function("geodistance", 2..=4, Body::General(geo_distance)),
];

impl Function {
    pub(super) fn find(name: &[u8], argument_count: usize) -> Result<&'static Function, Error> {
        if name.eq_ignore_ascii_case(b"matched_terms") {
            return Err(Error::unsupported("matched_terms()"));
        }
        let mut functions = FUNCTIONS.iter();
        let function = functions
            .find(|function| name.eq_ignore_ascii_case(function.name.as_bytes()))
            .ok_or_else(|| Error::invalid(format!("Unknown function name '{}'", quoted(name))))?;
        if !function.arity.contains(&argument_count) {
            let text = format!("Invalid number of arguments for function '{}'", function.name);
            return Err(Error::Invalid(text));
        }
        Ok(function)
    }

    pub(super) fn call(
        &self,
        arguments: &[Expression],
        row: &[Option<Value>],
        budget: &Budget,
    ) -> Result<Value, Error> {
        let argument = |position: usize| arguments[position].evaluate(row, budget);
        budget.spend(3)?;
        match self.body {
            Body::Exists => Ok(Value::boolean(match &arguments[0] {
                Expression::Property { slot, .. } => row.get(*slot).is_some_and(Option::is_some),
                _ => argument(0).map(|_| true)?,
            })),
            Body::Case => argument(if argument(0)?.is_true() { 1 } else { 2 }),
            Body::Math(compute) => {
                Ok(Value::Number(argument(0)?.to_number().map_or(f64::NAN, compute)))
            }
            Body::Calendar(compute) => {
                let seconds = argument(0)?.to_number().filter(|&seconds| seconds >= 0.0);
                let date = seconds.and_then(time::from_seconds);
                Ok(date.map_or(Value::Null, |date| Value::Number(compute(date) as f64)))
            }
            Body::General(compute) => {
                let mut values = Vec::with_capacity(arguments.len());
                let mut bytes = 0;
                for position in 0..arguments.len() {
                    values.push(argument(position)?);
                    bytes += values[position].footprint();
                    limits::STRING_BYTES.check(bytes)?;
                }
                budget.spend(5 + bytes / 16)?;
                let result = compute(&values).ok_or_else(|| {
                    Error::invalid(format!("Invalid type of argument for function '{}'", self.name))
                })?;
                limits::STRING_BYTES.check(result.footprint())?;
                Ok(result)
            }
        }
    }
}

pub(super) fn text(value: &Value) -> Option<&[u8]> {
    if let Value::Text(text) = value { Some(text) } else { None }
}

fn lower(values: &[Value]) -> Option<Value> {
    Some(text(&values[0]).map_or(Value::Null, |text| Value::text(&words::lowercase(text))))
}

fn upper(values: &[Value]) -> Option<Value> {
    let Some(text) = text(&values[0]) else { return Some(Value::Null) };
    Some(match str::from_utf8(text) {
        Ok(text) => Value::text(text.to_uppercase().as_bytes()),
        Err(_) => Value::text(&text.to_ascii_uppercase()),
    })
}

fn length(values: &[Value]) -> Option<Value> {
    Some(Value::Number(text(&values[0])?.len() as f64))
}

fn starts_with(values: &[Value]) -> Option<Value> {
    Some(Value::boolean(text(&values[0])?.starts_with(text(&values[1])?)))
}

fn count_occurrences(values: &[Value]) -> Option<Value> {
    Some(Value::Number(memmem::find_iter(text(&values[0])?, text(&values[1])?).count() as f64))
}

/// A negative offset counts from the end. A negative count leaves out that many bytes at the end.
fn substring(values: &[Value]) -> Option<Value> {
    let [Value::Text(text), Value::Number(offset), Value::Number(count)] = values else {
        return None;
    };
    let (len, offset, count) = (text.len() as i64, *offset as i64, *count as i64);
    let start = if offset < 0 { len.saturating_add(offset) } else { offset };
    let start = if start < 0 { len } else { start.min(len) };
    let end = if count < 0 { len.saturating_add(count) } else { start.saturating_add(count) };
    Some(Value::text(&text[start as usize..end.clamp(start, len) as usize]))
}

/// Replaces each `%s` with the next argument.
fn format(values: &[Value]) -> Option<Value> {
    let mut pattern = text(&values[0])?.iter();
    let mut arguments = values[1..].iter();
    let mut formatted = Vec::new();
    while let Some(&byte) = pattern.next() {
        if byte != b'%' {
            formatted.push(byte);
            continue;
        }
        match pattern.next()? {
            b'%' => formatted.push(b'%'),
            b's' => match arguments.next()? {
                Value::Text(text) => formatted.extend_from_slice(text),
                Value::Number(number) => formatted.extend(format_number(*number).bytes()),
                Value::Null | Value::List(_) => formatted.extend(b"(null)"),
            },
            _ => return None,
        }
    }
    Some(Value::text(&formatted))
}

/// Splits at any byte of the second argument, and strips the bytes of the third from each piece.
fn split(values: &[Value]) -> Option<Value> {
    let byte_set = |position: usize, default: &'static [u8]| {
        let mut set = [false; 256];
        for &byte in values.get(position).map_or(Some(default), text)? {
            set[usize::from(byte)] = true;
        }
        Some(move |byte: &u8| set[usize::from(*byte)])
    };
    let (is_separator, is_stripped) = (byte_set(1, b",")?, byte_set(2, b" ")?);
    let pieces = text(&values[0])?.split(is_separator).filter_map(|piece| {
        let start = piece.iter().position(|byte| !is_stripped(byte))?;
        let end = piece.iter().rposition(|byte| !is_stripped(byte))?;
        Some(Value::text(&piece[start..=end]))
    });
    // More pieces exceed the limit on the result anyway.
    Some(Value::List(pieces.take(limits::STRING_BYTES.max / size_of::<Value>()).collect()))
}

fn to_number(values: &[Value]) -> Option<Value> {
    values[0].to_number().map(Value::Number)
}

fn to_string(values: &[Value]) -> Option<Value> {
    Some(match &values[0] {
        Value::Number(number) => Value::text(format_number(*number).as_bytes()),
        Value::Text(_) => values[0].clone(),
        Value::Null | Value::List(_) => Value::text(b""),
    })
}

/// Returns metres. Each of the two points is one string or two numbers.
fn geo_distance(values: &[Value]) -> Option<Value> {
    let mut values = values.iter();
    let mut point = || {
        let first = values.next()?;
        match first.to_number() {
            Some(longitude) => Point::new(longitude, values.next()?.to_number()?),
            None => Point::parse(text(first)?),
        }
    };
    let distance_m = point().zip(point()).map_or(f64::NAN, |(from, to)| from.distance_m(to));
    Some(Value::Number((distance_m * 100.0).round() / 100.0))
}
