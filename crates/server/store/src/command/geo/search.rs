//! Runs GEOSEARCH, GEORADIUS and their variants.

use super::options::{Form, Order, SearchOptions};
use super::{Context, ErrorText, Request, reply_distance, reply_point};
use crate::command::args::text;
use crate::command::zset::{Propagation, store};
use crate::events::Event;
use crate::geo::{Area, Point, Shape, partial_sort};
use crate::pack::Element;
use crate::zset::{Bound, MemberId, ZsetRef};
use wire::command::CommandId;
use wire::reply::Reply;

/// A member inside the area. Its name is looked up only if it is part of the result.
#[derive(Clone, Copy)]
struct Match<'a> {
    member: MemberId<'a>,
    score: f64,
    distance_m: f64,
}

pub(super) fn search(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    form: Form,
) -> Result<(), ErrorText> {
    let (hash, key) = match form {
        Form::SearchStore => (cx.data.keyspace.hash(request.arg(2)), request.arg(2)),
        _ => (request.hash, request.arg(1)),
    };
    let entry = cx.data.read(hash, key);
    let zset = entry.map(|entry| ZsetRef::of(entry.view()).ok_or(text::WRONG_TYPE)).transpose()?;
    let options = SearchOptions::parse(request.args, form, zset)?;
    let matches = zset.map(|zset| find(zset, &options)).unwrap_or_default();
    let Some(destination) = options.destination else {
        cx.reply.array(matches.len());
        with_members(zset, &matches, |member, found| reply(&mut cx.reply, member, found, &options));
        return Ok(());
    };
    let mut elements = Vec::with_capacity(matches.len());
    with_members(zset, &matches, |member, found| {
        let score =
            if options.store_distance { found.distance_m / options.unit_m } else { found.score };
        elements.push((member.to_vec(), score));
    });
    let event = if form.is_search() { Event::GEOSEARCHSTORE } else { Event::GEORADIUSSTORE };
    let propagation = match options.shape {
        // Only Valkey has BYPOLYGON.
        Some(Shape::Polygon(_)) => Propagation::Result,
        _ => Propagation::Verbatim,
    };
    store(cx, destination, elements, event, propagation);
    Ok(())
}

/// How many members a valid search has to examine at most, and whether it stores its result.
pub(in crate::command) fn candidates(
    id: CommandId,
    request: &Request<'_>,
    zset: ZsetRef<'_>,
) -> Option<(usize, bool)> {
    let form = match id {
        CommandId::Georadius => Form::Radius,
        CommandId::GeoradiusRo => Form::RadiusRo,
        CommandId::Georadiusbymember => Form::Member,
        CommandId::GeoradiusbymemberRo => Form::MemberRo,
        CommandId::Geosearch => Form::Search,
        _ => Form::SearchStore,
    };
    let ZsetRef::Large(large) = zset else { return None };
    let options = SearchOptions::parse(request.args, form, Some(zset)).ok()?;
    let area = Area::new(options.shape.as_ref()?, options.centre, options.unit_m);
    let rank = |score| large.count_before(Bound { at: score, after: false });
    let len = area.score_ranges().into_iter().map(|scores| rank(scores.end) - rank(scores.start));
    let most = options.count.filter(|_| options.any).unwrap_or(usize::MAX);
    Some((len.sum::<usize>().min(most), options.destination.is_some()))
}

/// Returns the result, sorted and limited as requested.
fn find<'a>(zset: ZsetRef<'a>, options: &SearchOptions<'_>) -> Vec<Match<'a>> {
    let Some(shape) = &options.shape else { return Vec::new() };
    let area = Area::new(shape, options.centre, options.unit_m);
    let count = options.count.unwrap_or(usize::MAX);
    let limit = if options.any { count } else { usize::MAX };
    let mut matches = Vec::with_capacity(32);
    for scores in area.score_ranges() {
        zset.visit_scores(scores, |member, score| {
            if let Some(distance_m) = area.distance_if_inside(Point::from_score(score)) {
                matches.push(Match { member, score, distance_m });
            }
            matches.len() < limit
        });
        if matches.len() == limit {
            break;
        }
    }
    let sign = match options.order {
        Some(Order::Descending) => -1.0,
        None if options.any || options.count.is_none() => return matches,
        _ => 1.0,
    };
    let key = |found: &Match<'_>| sign * found.distance_m;
    if count < matches.len() {
        partial_sort(&mut matches, count, key);
        matches.truncate(count);
    } else {
        matches.sort_by(|a, b| key(a).total_cmp(&key(b)));
    }
    matches
}

fn with_members<'a>(
    zset: Option<ZsetRef<'a>>,
    matches: &[Match<'a>],
    each: impl FnMut(Element<'a>, &Match<'a>),
) {
    if let Some(zset) = zset {
        zset.resolve(matches, |found| found.member, each);
    }
}

fn reply(
    reply: &mut Reply<'_>,
    member: Element<'_>,
    found: &Match<'_>,
    options: &SearchOptions<'_>,
) {
    if options.details() > 0 {
        reply.array(1 + options.details());
    }
    member.reply(reply);
    if options.with_distance {
        reply_distance(reply, found.distance_m / options.unit_m);
    }
    if options.with_hash {
        reply.integer(found.score as i64);
    }
    if options.with_coordinates {
        reply_point(reply, Point::from_score(found.score));
    }
}
