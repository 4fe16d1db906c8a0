//! Commands on geospatial indexes.

mod options;
mod search;

pub(super) use search::candidates;

use super::args::{is, text};
use super::long_double::LongDouble;
use super::{Context, Handler, Request, finish, zset};
use crate::geo::Point;
use options::Form;
use search::search;
use wire::command::CommandId;
use wire::number::{parse_f64, write_u64};
use wire::reply::Reply;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Geoadd, |cx, request| finish(geoadd(cx, request), cx)),
    (CommandId::Geodist, |cx, request| finish(geodist(cx, request), cx)),
    (CommandId::Geohash, |cx, request| finish(geohash(cx, request), cx)),
    (CommandId::Geopos, |cx, request| finish(geopos(cx, request), cx)),
    (CommandId::Georadius, |cx, request| finish(search(cx, request, Form::Radius), cx)),
    (CommandId::GeoradiusRo, |cx, request| finish(search(cx, request, Form::RadiusRo), cx)),
    (CommandId::Georadiusbymember, |cx, request| finish(search(cx, request, Form::Member), cx)),
    (CommandId::GeoradiusbymemberRo, |cx, request| finish(search(cx, request, Form::MemberRo), cx)),
    (CommandId::Geosearch, |cx, request| finish(search(cx, request, Form::Search), cx)),
    (CommandId::Geosearchstore, |cx, request| finish(search(cx, request, Form::SearchStore), cx)),
];

/// The text of an error reply.
type ErrorText = Vec<u8>;

/// Runs and propagates the equivalent ZADD.
fn geoadd(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), ErrorText> {
    let is_option = |word: &&&[u8]| is(word, "nx") || is(word, "xx") || is(word, "ch");
    let words = &request.args[2..];
    let (options, words) = words.split_at(words.iter().take_while(is_option).count());
    let has = |name| options.iter().any(|word| is(word, name));
    let (places, rest) = words.as_chunks::<3>();
    if !rest.is_empty() || (has("nx") && has("xx")) {
        return Err(text::SYNTAX.into());
    }
    let (mut digits, mut ends) = (Vec::new(), Vec::with_capacity(places.len()));
    for [longitude, latitude, _] in places {
        write_u64(parse_point(longitude, latitude)?.score(), &mut digits);
        ends.push(digits.len());
    }
    let mut args = [&[b"ZADD", request.arg(1)], options].concat();
    let mut start = 0;
    for ([_, _, member], end) in places.iter().zip(ends) {
        args.extend([&digits[start..end], member]);
        start = end;
    }
    Ok(zset::zadd(cx, &Request { args: &args, hash: request.hash, bodies: &[] }, true)?)
}

fn geodist(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let unit_m = match request.args[4..] {
        [] => 1.0,
        [unit] => parse_unit(unit)?,
        _ => return Err(text::SYNTAX),
    };
    let zset = cx.data.sorted(request)?;
    match [2, 3].map(|index| zset?.score(request.arg(index)).map(Point::from_score)) {
        [Some(from), Some(to)] => reply_distance(&mut cx.reply, from.distance(to) / unit_m),
        _ => cx.reply.null(),
    }
    Ok(())
}

fn geohash(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    reply_for_members(cx, request, |reply, point| match point {
        Some(point) => reply.bulk(&point.geohash()),
        None => reply.null(),
    })
}

fn geopos(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    reply_for_members(cx, request, |reply, point| match point {
        Some(point) => reply_point(reply, point),
        None => reply.null_array(),
    })
}

fn reply_for_members(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    each: impl Fn(&mut Reply<'_>, Option<Point>),
) -> Result<(), &'static str> {
    let zset = cx.data.sorted(request)?;
    cx.reply.array(request.args.len() - 2);
    for member in &request.args[2..] {
        each(&mut cx.reply, zset.and_then(|zset| zset.score(member)).map(Point::from_score));
    }
    Ok(())
}

fn parse_point(longitude: &[u8], latitude: &[u8]) -> Result<Point, ErrorText> {
    let parse = |word| parse_f64(word).ok_or(text::NOT_FLOAT);
    let (longitude, latitude) = (parse(longitude)?, parse(latitude)?);
    let point = Point { longitude, latitude };
    if !point.is_valid() {
        let text = format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
        return Err(text.into());
    }
    Ok(point)
}

/// Returns the length of a unit in metres.
fn parse_unit(word: &[u8]) -> Result<f64, &'static str> {
    let units = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    let unit = units.into_iter().find(|(name, _)| is(word, name));
    unit.map(|(_, metres)| metres).ok_or("ERR unsupported unit provided. please use M, KM, FT, MI")
}

/// Writes a distance with four decimals.
fn reply_distance(reply: &mut Reply<'_>, distance: f64) {
    let scaled = (distance * 10_000.0).round_ties_even() as u64;
    let mut buffer = itoa::Buffer::new();
    let whole = buffer.format(scaled / 10_000).as_bytes();
    let digit = |weight: u64| b'0' + (scaled / weight % 10) as u8;
    reply.bulk_header(whole.len() + 5);
    reply.raw(whole);
    reply.raw(&[b'.', digit(1000), digit(100), digit(10), digit(1)]);
    reply.bulk_trailer();
}

/// Writes coordinates with up to 17 decimals, as Redis 7.2 and Valkey do.
fn reply_point(reply: &mut Reply<'_>, point: Point) {
    reply.array(2);
    LongDouble::from_f64(point.longitude).reply(reply);
    LongDouble::from_f64(point.latitude).reply(reply);
}
