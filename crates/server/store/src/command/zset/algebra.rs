//! Unions, intersections and differences.

use super::super::args::{is, text};
use super::source::{Propagation, Source, check_types, sources, store};
use super::{Context, Data, ErrorText, Handler, Pairs, Request};
use crate::events::Event;
use crate::pack::Element;
use Operation::{Diff, Inter, Union};
use hashbrown::hash_table::{Entry, HashTable};
use wire::command::CommandId;
use wire::number::{parse_f64, parse_i64};

pub(in crate::command) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Zdiff, |cx, request| run(cx, request, Diff, To::Client, "zdiff")),
    (CommandId::Zdiffstore, |cx, request| run(cx, request, Diff, To::Key, "zdiffstore")),
    (CommandId::Zinter, |cx, request| run(cx, request, Inter, To::Client, "zinter")),
    (CommandId::Zintercard, |cx, request| run(cx, request, Inter, To::Count, "zintercard")),
    (CommandId::Zinterstore, |cx, request| run(cx, request, Inter, To::Key, "zinterstore")),
    (CommandId::Zunion, |cx, request| run(cx, request, Union, To::Client, "zunion")),
    (CommandId::Zunionstore, |cx, request| run(cx, request, Union, To::Key, "zunionstore")),
];

/// The set operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    Union,
    Inter,
    Diff,
}

impl Operation {
    /// Returns the event for the destination key.
    fn event(self) -> Event {
        match self {
            Union => Event::ZUNIONSTORE,
            Inter => Event::ZINTERSTORE,
            Diff => Event::ZDIFFSTORE,
        }
    }
}

/// Where the result goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum To {
    Client,
    /// The first argument is the key.
    Key,
    /// Only how many members it has.
    Count,
}

/// The AGGREGATE option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the inputs that have the member.
    Count,
}

impl Aggregate {
    /// Returns what one input contributes to a member's score.
    fn weigh(self, score: f64, weight: f64) -> f64 {
        if self == Aggregate::Count { weight } else { number(score * weight) }
    }

    /// Combines two scores. Opposite infinities sum to 0.
    fn of(self, one: f64, other: f64) -> f64 {
        match self {
            Aggregate::Sum | Aggregate::Count => number(one + other),
            Aggregate::Min if other < one => other,
            Aggregate::Max if other > one => other,
            Aggregate::Min | Aggregate::Max => one,
        }
    }
}

fn number(value: f64) -> f64 {
    if value.is_nan() { 0.0 } else { value }
}

/// The options of a request.
struct CombineOptions {
    weights: Vec<f64>,
    aggregate: Aggregate,
    scores: bool,
    /// Most members that are counted.
    limit: usize,
}

/// Members with their scores.
type Elements = Vec<(Vec<u8>, f64)>;

fn run(cx: &mut Context<'_>, request: &Request<'_>, operation: Operation, to: To, name: &str) {
    let words = &request.args[if to == To::Key { 2 } else { 1 }..];
    let Some((first, words)) = words.split_first() else { return cx.reply.error(text::SYNTAX) };
    let Some(number) = parse_i64(first) else { return cx.reply.error(text::NOT_INTEGER) };
    if number < 1 {
        let error = format!("ERR at least 1 input key is needed for '{name}' command");
        return cx.reply.error(&error);
    }
    let number = usize::try_from(number).unwrap_or(usize::MAX);
    let Some((keys, options)) = words.split_at_checked(number) else {
        return cx.reply.error(text::SYNTAX);
    };
    let wish = check_types(&mut cx.data, keys).and_then(|()| parse(options, number, operation, to));
    match wish {
        Ok(wish) => give(cx, request, keys, &wish, operation, to),
        Err(error) => cx.reply.error(error),
    }
}

fn parse(
    mut rest: &[&[u8]],
    keys: usize,
    operation: Operation,
    to: To,
) -> Result<CombineOptions, ErrorText> {
    let mut options = CombineOptions {
        weights: vec![1.0; keys],
        aggregate: Aggregate::Sum,
        scores: false,
        limit: 0,
    };
    let weighted = operation != Diff && to != To::Count;
    while let Some(word) = rest.split_off_first() {
        if weighted
            && is(word, "weights")
            && let Some(words) = rest.split_off(..keys)
        {
            for (weight, word) in options.weights.iter_mut().zip(words) {
                *weight = parse_f64(word).ok_or("ERR weight value is not a float")?;
            }
        } else if weighted && is(word, "aggregate") {
            options.aggregate = match rest.split_off_first().ok_or(text::SYNTAX)? {
                word if is(word, "sum") => Aggregate::Sum,
                word if is(word, "min") => Aggregate::Min,
                word if is(word, "max") => Aggregate::Max,
                word if is(word, "count") => Aggregate::Count,
                _ => return Err(text::SYNTAX),
            };
        } else if to == To::Client && is(word, "withscores") {
            options.scores = true;
        } else if to == To::Count && is(word, "limit") {
            let limit = parse_i64(rest.split_off_first().ok_or(text::SYNTAX)?);
            let limit = limit.and_then(|limit| usize::try_from(limit).ok());
            options.limit = limit.ok_or("ERR LIMIT can't be negative")?;
        } else {
            return Err(text::SYNTAX);
        }
    }
    Ok(options)
}

fn give(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    keys: &[&[u8]],
    options: &CombineOptions,
    operation: Operation,
    to: To,
) {
    let mut elements = combine(&cx.data, keys, options, operation);
    let propagation = match options.aggregate {
        Aggregate::Count => Propagation::Result,
        _ => Propagation::Verbatim,
    };
    match to {
        To::Key => store(cx, request.arg(1), elements, operation.event(), propagation),
        To::Count => cx.reply.integer(elements.len() as i64),
        To::Client => {
            elements.sort_by(|a, b| {
                let order = a.1.partial_cmp(&b.1).unwrap_or(std::cmp::Ordering::Equal);
                order.then_with(|| a.0.cmp(&b.0))
            });
            let pairs = Pairs { scores: options.scores };
            pairs.begin(&mut cx.reply, elements.len());
            for (member, score) in &elements {
                pairs.add(&mut cx.reply, Element::Bytes(member), *score);
            }
        }
    }
}

/// The result, in no order.
fn combine(
    data: &Data<'_>,
    keys: &[&[u8]],
    options: &CombineOptions,
    operation: Operation,
) -> Elements {
    let sources = sources(data, keys);
    let mut inputs: Vec<(Source<'_>, f64)> =
        sources.into_iter().zip(options.weights.iter().copied()).collect();
    if operation != Diff {
        // The smallest first: an intersection has no more members.
        inputs.sort_by_key(|(source, _)| source.len());
    }
    match operation {
        Union => unite(data, &inputs, options.aggregate),
        Inter => intersect(data, &inputs, options),
        Diff => subtract(data, &inputs),
    }
}

fn unite(data: &Data<'_>, inputs: &[(Source<'_>, f64)], aggregate: Aggregate) -> Elements {
    let hasher = data.keyspace.hasher();
    let largest = inputs.last().map_or(0, |(source, _)| source.len());
    let mut elements = Elements::with_capacity(largest);
    // The hash of each element, and its index.
    let mut indexes = HashTable::<(u64, usize)>::with_capacity(largest);
    let mut add = |member: &[u8], score| {
        let hash = hasher.hash(member).0;
        match indexes.entry(hash, |(_, at)| elements[*at].0 == member, |(hash, _)| *hash) {
            Entry::Occupied(entry) => {
                let sum = &mut elements[entry.get().1].1;
                *sum = aggregate.of(*sum, score);
            }
            Entry::Vacant(entry) => {
                entry.insert((hash, elements.len()));
                elements.push((member.to_vec(), score));
            }
        }
    };
    for (source, weight) in inputs {
        source.each(|member, score| {
            member.with(|member| add(member, aggregate.weigh(score, *weight)));
            true
        });
    }
    elements
}

fn intersect(data: &Data<'_>, inputs: &[(Source<'_>, f64)], options: &CombineOptions) -> Elements {
    let mut elements = Vec::new();
    let Some(((first, weight), others)) = inputs.split_first() else { return elements };
    first.each(|member, score| {
        let score = options.aggregate.weigh(score, *weight);
        let found = member.with(|text| {
            others.iter().try_fold(score, |score, (source, weight)| {
                let other = source.score(data, text)?;
                Some(options.aggregate.of(score, options.aggregate.weigh(other, *weight)))
            })
        });
        elements.extend(found.map(|score| (member.to_vec(), score)));
        options.limit == 0 || elements.len() < options.limit
    });
    elements
}

fn subtract(data: &Data<'_>, inputs: &[(Source<'_>, f64)]) -> Elements {
    let mut elements = Vec::new();
    let Some(((first, _), others)) = inputs.split_first() else { return elements };
    first.each(|member, score| {
        let kept =
            member.with(|text| others.iter().all(|(source, _)| source.score(data, text).is_none()));
        if kept {
            elements.push((member.to_vec(), score));
        }
        true
    });
    elements
}
