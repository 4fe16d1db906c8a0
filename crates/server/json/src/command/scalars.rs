//! The writes to booleans, numbers and strings.

use wire::reply::{Protocol, Reply};

use super::plan::{Plan, Results};
use super::{ROOT, no_suitable_path, optional_path};
use crate::node::Kind;
use crate::number::{Arithmetic, Number};
use crate::value::{Value, packed};
use crate::{Document, Error, Path, parse, text};

pub(super) fn toggle(
    document: &mut Document,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let path = optional_path(args, "json.toggle")?;
    let plan = Plan::with_target(document, path, "not a bool", |node| {
        (node.kind() == Kind::Bool).then_some(())
    })?;
    let results = plan.apply(document, |value, (), _| {
        let toggled = !value.node().is_true();
        *value = Value::from_bool(toggled);
        toggled
    });
    results.reply(reply, |&toggled, reply| {
        if plan.is_legacy {
            reply.bulk(if toggled { b"true" } else { b"false" });
        } else {
            reply.integer(toggled.into());
        }
    });
    Ok(!plan.targets.is_empty())
}

pub(super) fn calculate(
    operation: Arithmetic,
    document: &mut Document,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let [path, operand] = *args else {
        return Err(Error::Arity(match operation {
            Arithmetic::Add => "json.numincrby",
            Arithmetic::Multiply => "json.nummultby",
            Arithmetic::Power => "json.numpowby",
        }));
    };
    let operand = parse::argument(operand)?.value.node().number().ok_or(Error::NotNumber)?;
    let mut plan = Plan::new(document, &Path::parse(path)?, |node| node.number())?;
    if plan.is_legacy && plan.targets.is_empty() && reply.protocol() == Protocol::Resp2 {
        return Err(no_suitable_path(path, "does not contains a number"));
    }
    let (mut added, mut removed) = (0, 0);
    for repeats in plan.targets.chunk_by_mut(|left, right| left.location == right.location) {
        let mut number = repeats[0].found;
        removed += packed::len(&packed::encode_number(number));
        for target in repeats {
            number = number.apply(operation, operand)?;
            target.found = number;
        }
        added += packed::len(&packed::encode_number(number));
    }
    document.check_growth(added, removed)?;
    let results = plan.apply(document, |value, &number, _| {
        *value = Value::from_number(number);
        number
    });
    reply_with_numbers(results, reply);
    Ok(!plan.targets.is_empty())
}

fn reply_with_numbers(mut results: Results<Number>, reply: &mut Reply<'_>) {
    if reply.protocol() == Protocol::Resp3 {
        results.is_legacy = false;
        return results.reply(reply, |&number, reply| match number {
            Number::Integer(value) => reply.integer(value),
            _ => reply.double(number.to_f64()),
        });
    }
    let mut out = Vec::with_capacity(32);
    if results.is_legacy {
        let last = results.entries.iter().flatten().next_back().expect("the plan had a target");
        text::write_number(*last, &mut out);
    } else {
        out.push(b'[');
        for entry in results.entries {
            match entry {
                Some(number) => text::write_number(number, &mut out),
                None => out.extend_from_slice(b"null"),
            }
            out.push(b',');
        }
        text::close(b']', &mut out);
    }
    reply.bulk(&out);
}

pub(super) fn append(
    document: &mut Document,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let (path, suffix) = match *args {
        [suffix] => (ROOT, suffix),
        [path, suffix] => (path, suffix),
        _ => return Err(Error::Arity("json.strappend")),
    };
    let suffix = parse::argument(suffix)?.value;
    let found = suffix.node().type_name();
    let suffix = suffix.node().text().ok_or(Error::WrongType { expected: "string", found })?;
    let plan = Plan::with_target(document, path, "not a string", |node| {
        (node.kind() == Kind::String).then_some(())
    })?;
    // A short string's header grows too.
    plan.check_size(document, suffix.len() + packed::STRING_HEADER, 0)?;
    let results = plan.apply(document, |value, (), copied| {
        value.push_text(suffix, copied);
        value.node().string().unwrap_or_default().len()
    });
    results.reply_with_lengths(reply);
    Ok(!plan.targets.is_empty())
}
