//! The writes to arrays.

use wire::reply::Reply;

use super::plan::Plan;
use super::{ROOT, check_format, parse_integer};
use crate::node::Kind;
use crate::path::clamp_index;
use crate::value::Value;
use crate::value::array::Array;
use crate::{Document, Error, parse};

/// Finds the arrays that a path matches, with their lengths.
fn plan(document: &Document, path: &[u8]) -> Result<Plan<usize>, Error> {
    Plan::with_target(document, path, "not an array", |node| {
        (node.kind() == Kind::Array).then(|| node.child_count())
    })
}

pub(super) fn append(
    document: &mut Document,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let [path, texts @ ..] = args else { return Err(Error::Arity("json.arrappend")) };
    if texts.is_empty() {
        return Err(Error::Arity("json.arrappend"));
    }
    add_elements(document, path, None, texts, reply)
}

pub(super) fn insert(
    document: &mut Document,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let [path, index, _, ..] = args else { return Err(Error::Arity("json.arrinsert")) };
    add_elements(document, path, Some(parse_integer(index)?), &args[2..], reply)
}

/// Inserts before `index`, or at the end.
fn add_elements(
    document: &mut Document,
    path: &[u8],
    index: Option<i64>,
    texts: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let (mut elements, mut depth) = (Vec::with_capacity(texts.len()), 0);
    for text in texts {
        let parsed = parse::argument(text)?;
        depth = depth.max(parsed.depth);
        elements.push(parsed.value);
    }
    let plan = plan(document, path)?;
    let distance = index.map_or(0, i64::unsigned_abs);
    if plan.targets.iter().any(|target| distance > target.found as u64) {
        return Err(Error::IndexOutOfBounds);
    }
    plan.check_depth(1 + depth)?;
    plan.check_size(document, elements.iter().map(Value::size).sum(), 0)?;
    let results = plan.apply(document, |array, _, copied| {
        let len = array.node().child_count();
        let position = index.map_or(len, |index| clamp_index(index, len));
        array.insert_elements(position, &elements, copied);
        len + elements.len()
    });
    results.reply_with_lengths(reply);
    Ok(!plan.targets.is_empty())
}

pub(super) fn pop(
    document: &mut Document,
    mut args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    if let [option, format, rest @ ..] = args
        && option.eq_ignore_ascii_case(b"FORMAT")
    {
        check_format(format)?;
        args = rest;
    }
    let (path, index) = match *args {
        [] => (ROOT, -1),
        [path] => (path, -1),
        [path, index] => (path, parse_integer(index)?),
        _ => return Err(Error::Arity("json.arrpop")),
    };
    let plan = plan(document, path)?;
    let results = plan.apply(document, |array, _, copied| {
        let len = array.node().child_count();
        let position = clamp_index(index, len).min(len.checked_sub(1)?);
        let mut text = Vec::new();
        array.node().child(position).write_text(&mut text);
        array.remove_child(position, copied);
        Some(text)
    });
    results.reply(reply, |popped, reply| match popped {
        Some(text) => reply.bulk(text),
        None => reply.null(),
    });
    Ok(plan.targets.iter().any(|target| target.found > 0))
}

pub(super) fn trim(
    document: &mut Document,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let [path, start, stop] = *args else { return Err(Error::Arity("json.arrtrim")) };
    let (start, stop) = (parse_integer(start)?, parse_integer(stop)?);
    let mut changed = false;
    let results = plan(document, path)?.apply(document, |array, _, copied| {
        let len = array.node().child_count();
        let start = clamp_index(start, len);
        let kept = (clamp_index(stop, len) + 1).min(len).saturating_sub(start);
        if kept < len {
            changed = true;
            keep_range(array.array_mut(copied), start, kept, copied);
        }
        kept
    });
    results.reply_with_lengths(reply);
    Ok(changed)
}

/// Copies the elements that stay, or removes the others, whichever are fewer.
fn keep_range(array: &mut Array, start: usize, kept: usize, copied: &mut usize) {
    if kept < array.len() / 2 {
        *array = Array::new(array.iter_from(start).take(kept).cloned().collect());
        return;
    }
    for position in (0..start).chain(start + kept..array.len()).rev() {
        array.remove(position, copied);
    }
}
