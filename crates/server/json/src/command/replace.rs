//! The writes that apply to values of any type: JSON.SET, JSON.MERGE, JSON.DEL and JSON.CLEAR.

use std::mem;

use wire::reply::Reply;

use super::optional_path;
use super::plan::Plan;
use crate::node::Kind;
use crate::number::{Number, Precision};
use crate::parse::{self, Parsed};
use crate::value::{Value, packed};
use crate::{Document, Error, Node, Path};

/// What a write does, depending on whether its path exists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Set,
    /// NX.
    OnlyCreate,
    /// XX.
    OnlyReplace,
    Merge,
}

pub(super) fn set(
    document: &mut Option<Document>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let [path, text, options @ ..] = args else { return Err(Error::Arity("json.set")) };
    let (mut mode, mut precision) = (Mode::Set, None);
    let mut options = options.iter();
    while let Some(option) = options.next() {
        if option.eq_ignore_ascii_case(b"NX") && mode == Mode::Set {
            mode = Mode::OnlyCreate;
        } else if option.eq_ignore_ascii_case(b"XX") && mode == Mode::Set {
            mode = Mode::OnlyReplace;
        } else if option.eq_ignore_ascii_case(b"FPHA") && precision.is_none() {
            let named = options.next().and_then(|name| Precision::from_name(name));
            precision = Some(named.ok_or(Error::Syntax)?);
        } else {
            return Err(Error::Syntax);
        }
    }
    let mut new = parse::argument(text)?;
    if let Some(precision) = precision {
        new.value = round_arrays(new.value.node(), precision)?;
        parse::check_size(&new.value)?;
    }
    Ok(reply_ok_if(store(document, path, new, mode)?, reply))
}

pub(super) fn set_one(
    document: &mut Option<Document>,
    path: &[u8],
    text: &[u8],
) -> Result<bool, Error> {
    store(document, path, parse::argument(text)?, Mode::Set)
}

pub(super) fn merge(
    document: &mut Option<Document>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    match args {
        [path, text] => {
            Ok(reply_ok_if(store(document, path, parse::argument(text)?, Mode::Merge)?, reply))
        }
        [] | [_] => Err(Error::Arity("json.merge")),
        _ => Err(Error::Syntax),
    }
}

fn reply_ok_if(stored: bool, reply: &mut Reply<'_>) -> bool {
    if stored {
        reply.ok();
    } else {
        reply.null();
    }
    stored
}

/// Returns whether the value was stored.
fn store(
    document: &mut Option<Document>,
    path: &[u8],
    new: Parsed,
    mode: Mode,
) -> Result<bool, Error> {
    let path = Path::parse(path)?;
    let document = match document {
        None if mode == Mode::OnlyReplace => return Ok(false),
        None if !path.is_root() => return Err(Error::NotAtRoot),
        Some(document) if !path.is_root() || matches!(mode, Mode::OnlyCreate | Mode::Merge) => {
            document
        }
        _ => {
            *document = Some(Document::new(new.value));
            return Ok(true);
        }
    };
    let mut plan = Plan::new(document, &path, |node| Some(node.size()))?;
    match (plan.matches, mode) {
        (0, Mode::OnlyReplace) | (1.., Mode::OnlyCreate) => return Ok(false),
        (0, _) => return add_member(document, path, new),
        _ => plan.check_depth(new.depth)?,
    }
    if mode == Mode::Merge {
        plan.check_size(document, new.value.size(), 0)?;
        plan.apply(document, |old, _, copied| old.merge(&new.value, copied));
    } else {
        plan.keep_outermost();
        let removed = plan.targets.iter().map(|target| target.found).sum();
        plan.check_size(document, new.value.size(), removed)?;
        plan.apply(document, |old, _, _| *old = new.value.clone());
    }
    Ok(true)
}

/// Creates the member that the last segment of a path names. Returns false if it has no parent.
fn add_member(document: &mut Document, mut path: Path, mut new: Parsed) -> Result<bool, Error> {
    if !path.is_single() {
        return Err(Error::NotStatic);
    }
    let mut name = Value::from_text(&path.pop_name().ok_or(Error::IndexOutOfBounds)?);
    let plan = Plan::new(document, &path, |node| (node.kind() == Kind::Object).then_some(()))?;
    plan.check_depth(1 + new.depth)?;
    plan.check_size(document, name.size() + new.value.size(), 0)?;
    plan.apply(document, |parent, (), copied| {
        parent.push_member(mem::take(&mut name), mem::take(&mut new.value), copied);
    });
    Ok(!plan.targets.is_empty())
}

/// Returns a copy in which each array that holds only numbers is rounded to a floating-point type.
fn round_arrays(node: Node<'_>, precision: Precision) -> Result<Value, Error> {
    let tag = match node.kind() {
        Kind::Array => packed::ARRAY,
        Kind::Object => packed::OBJECT,
        _ => return Ok(Value::from_scalar(node)),
    };
    let is_numeric = node.items().all(|item| item.kind() == Kind::Number);
    let items = node.items().map(|item| match item.number() {
        Some(number) if is_numeric => {
            Ok(Value::from_number(Number::Float(precision.round(number.to_f64())?)))
        }
        _ => round_arrays(item, precision),
    });
    Ok(Value::from_items(tag, items.collect::<Result<_, _>>()?))
}

pub(super) fn delete(
    key: &mut Option<Document>,
    args: &[&[u8]],
    keeps_empty: bool,
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let path = Path::parse(optional_path(args, "json.del")?)?;
    let Some(document) = key.as_mut().filter(|_| !path.is_root()) else {
        let existed = key.take().is_some();
        reply.integer(existed.into());
        return Ok(existed);
    };
    let mut plan = Plan::new(document, &path, |_| Some(()))?;
    plan.keep_outermost();
    for target in &plan.targets {
        let (&position, parent) = target.location.split_last().expect("only `$` matches the root");
        document.update(parent, |parent, copied| parent.remove_child(position as usize, copied));
    }
    let changed = !plan.targets.is_empty();
    if changed && !keeps_empty && document.root().child_count() == 0 {
        *key = None;
    }
    reply.integer(plan.targets.len() as i64);
    Ok(changed)
}

pub(super) fn clear(
    document: &mut Document,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    let path = Path::parse(optional_path(args, "json.clear")?)?;
    let mut plan = Plan::new(document, &path, |node| {
        let is_zero = node.number().is_none_or(|number| number.to_f64() == 0.0);
        (node.child_count() > 0 || !is_zero).then(|| node.kind())
    })?;
    plan.keep_outermost();
    plan.apply(document, |value, kind, _| {
        *value = match kind {
            Kind::Array => Value::from_items(packed::ARRAY, Vec::new()),
            Kind::Object => Value::from_items(packed::OBJECT, Vec::new()),
            _ => Value::from_number(Number::Integer(0)),
        };
    });
    reply.integer(plan.targets.len() as i64);
    Ok(!plan.targets.is_empty())
}
