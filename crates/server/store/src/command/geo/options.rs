//! The arguments of GEOSEARCH, GEORADIUS and their variants.

use super::{ErrorText, parse_point, parse_unit};
use crate::command::args::{is, text};
use crate::geo::{Point, Shape};
use crate::zset::ZsetRef;
use wire::number::{parse_f64, parse_i64};

/// The command, which determines the positional arguments and the allowed options.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Radius,
    RadiusRo,
    Member,
    MemberRo,
    Search,
    SearchStore,
}

impl Form {
    pub(super) fn is_search(self) -> bool {
        matches!(self, Form::Search | Form::SearchStore)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Ascending,
    Descending,
}

/// How the centre was specified.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Member,
    Coordinates,
}

/// A parsed search.
#[derive(Default)]
pub(super) struct SearchOptions<'a> {
    origin: Option<Origin>,
    pub(super) centre: Point,
    /// Missing only if the source key is.
    pub(super) shape: Option<Shape>,
    pub(super) unit_m: f64,
    pub(super) order: Option<Order>,
    pub(super) count: Option<usize>,
    /// ANY: stop at the first `count` matches.
    pub(super) any: bool,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_coordinates: bool,
    pub(super) destination: Option<&'a [u8]>,
    /// Store distances instead of geohashes.
    pub(super) store_distance: bool,
}

type Words<'a> = &'a [&'a [u8]];

impl<'a> SearchOptions<'a> {
    /// Parses a request whose arity has been checked. `zset` is the source key's value.
    pub(super) fn parse(
        args: Words<'a>,
        form: Form,
        zset: Option<ZsetRef<'_>>,
    ) -> Result<Self, ErrorText> {
        let mut options = SearchOptions { unit_m: 1.0, ..SearchOptions::default() };
        let mut words = match form {
            Form::Radius | Form::RadiusRo => {
                options.centre = parse_point(args[2], args[3])?;
                options.set_circle(args[4], args[5])?;
                &args[6..]
            }
            Form::Member | Form::MemberRo => {
                if zset.is_some() {
                    options.centre = position(zset, args[2])?;
                    options.set_circle(args[3], args[4])?;
                }
                &args[5..]
            }
            Form::Search => &args[2..],
            Form::SearchStore => {
                options.destination = Some(args[1]);
                &args[3..]
            }
        };
        while let [word, rest @ ..] = words {
            words = match options.parse_output(word, rest, form)? {
                Some(rest) => rest,
                None if form.is_search() => options.parse_area(word, rest, zset)?,
                None => return Err(text::SYNTAX.into()),
            };
        }
        options.check(args[0], form)?;
        Ok(options)
    }

    /// Parses an option about the result and returns the remaining words, or `None` for any other.
    fn parse_output(
        &mut self,
        word: &[u8],
        mut rest: Words<'a>,
        form: Form,
    ) -> Result<Option<Words<'a>>, &'static str> {
        let may_store = matches!(form, Form::Radius | Form::Member);
        match rest {
            _ if is(word, "withdist") => self.with_distance = true,
            _ if is(word, "withhash") => self.with_hash = true,
            _ if is(word, "withcoord") => self.with_coordinates = true,
            _ if is(word, "any") => self.any = true,
            _ if is(word, "asc") => self.order = Some(Order::Ascending),
            _ if is(word, "desc") => self.order = Some(Order::Descending),
            _ if form == Form::SearchStore && is(word, "storedist") => self.store_distance = true,
            [count, others @ ..] if is(word, "count") => {
                let count = usize::try_from(parse_i64(count).ok_or(text::NOT_INTEGER)?).ok();
                self.count = Some(count.filter(|n| *n > 0).ok_or("ERR COUNT must be > 0")?);
                rest = others;
            }
            [key, others @ ..] if may_store && (is(word, "store") || is(word, "storedist")) => {
                (self.destination, self.store_distance) = (Some(*key), is(word, "storedist"));
                rest = others;
            }
            _ => return Ok(None),
        }
        Ok(Some(rest))
    }

    /// Parses a FROM or BY option and returns the remaining words. An option may be repeated, but
    /// not combined with its alternatives.
    fn parse_area(
        &mut self,
        word: &[u8],
        rest: Words<'a>,
        zset: Option<ZsetRef<'_>>,
    ) -> Result<Words<'a>, ErrorText> {
        let polygon = matches!(self.shape, Some(Shape::Polygon(_)));
        let may_start = |origin| !polygon && self.origin.is_none_or(|old| old == origin);
        match (rest, &self.shape) {
            ([member, rest @ ..], _) if is(word, "frommember") && may_start(Origin::Member) => {
                (self.origin, self.centre) = (Some(Origin::Member), position(zset, member)?);
                Ok(rest)
            }
            ([x, y, rest @ ..], _) if is(word, "fromlonlat") && may_start(Origin::Coordinates) => {
                (self.origin, self.centre) = (Some(Origin::Coordinates), parse_point(x, y)?);
                Ok(rest)
            }
            ([radius, unit, rest @ ..], None | Some(Shape::Circle { .. }))
                if is(word, "byradius") =>
            {
                self.set_circle(radius, unit)?;
                Ok(rest)
            }
            ([width, height, unit, rest @ ..], None | Some(Shape::Box { .. }))
                if is(word, "bybox") =>
            {
                let width = parse_f64(width).ok_or("ERR need numeric width")?;
                let height = parse_f64(height).ok_or("ERR need numeric height")?;
                if width < 0.0 || height < 0.0 {
                    return Err("ERR height or width cannot be negative".into());
                }
                (self.shape, self.unit_m) = (Some(Shape::Box { width, height }), parse_unit(unit)?);
                Ok(rest)
            }
            ([count, rest @ ..], None | Some(Shape::Polygon(_)))
                if is(word, "bypolygon") && !rest.is_empty() && self.origin.is_none() =>
            {
                self.set_polygon(count, rest)
            }
            _ => Err(text::SYNTAX.into()),
        }
    }

    fn set_circle(&mut self, radius: &[u8], unit: &[u8]) -> Result<(), &'static str> {
        let radius = parse_f64(radius).ok_or("ERR need numeric radius")?;
        if radius < 0.0 {
            return Err("ERR radius cannot be negative");
        }
        (self.shape, self.unit_m) = (Some(Shape::Circle { radius }), parse_unit(unit)?);
        Ok(())
    }

    fn set_polygon(&mut self, count: &[u8], words: Words<'a>) -> Result<Words<'a>, ErrorText> {
        let count = parse_i64(count).and_then(|count| i32::try_from(count).ok());
        let count = count.ok_or("ERR invalid number of vertices")?;
        let split = if count < 3 { None } else { words.split_at_checked(2 * count as usize) };
        let (words, rest) = split.ok_or("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")?;
        let vertices = words.as_chunks().0.iter().map(|[x, y]| parse_point(x, y));
        self.shape = Some(Shape::Polygon(vertices.collect::<Result<_, _>>()?));
        Ok(rest)
    }

    /// Returns how many values follow each member in the reply.
    pub(super) fn details(&self) -> usize {
        [self.with_distance, self.with_hash, self.with_coordinates].map(usize::from).iter().sum()
    }

    fn check(&self, name: &[u8], form: Form) -> Result<(), ErrorText> {
        if self.destination.is_some() && self.details() > 0 {
            let what =
                if form.is_search() { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            let options = "WITHDIST, WITHHASH and WITHCOORD options";
            return Err(format!("ERR {what} is not compatible with {options}").into());
        }
        let missing = match (self.origin, &self.shape) {
            (_, Some(Shape::Polygon(_))) | (Some(_), Some(_)) => None,
            (None, _) => Some("FROMMEMBER or FROMLONLAT"),
            (_, None) => Some("BYRADIUS and BYBOX"),
        };
        if let Some(options) = missing.filter(|_| form.is_search()) {
            let name = String::from_utf8_lossy(name);
            return Err(format!("ERR exactly one of {options} can be specified for {name}").into());
        }
        if self.any && self.count.is_none() {
            return Err("ERR the ANY argument requires COUNT argument".into());
        }
        Ok(())
    }
}

/// Returns a member's position. If the key is missing, the result is empty for any position.
fn position(zset: Option<ZsetRef<'_>>, member: &[u8]) -> Result<Point, &'static str> {
    let Some(zset) = zset else { return Ok(Point::default()) };
    zset.score(member).map(Point::from_score).ok_or("ERR could not decode requested zset member")
}
