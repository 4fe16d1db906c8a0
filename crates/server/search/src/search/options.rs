//! The options of FT.SEARCH.

use std::collections::BTreeSet;

use super::highlight::Decoration;
use crate::args::{self, Aliased, Args, keyword, property_name};
use crate::definition::FieldKind;
use crate::error::quoted;
use crate::index::{Circle, NumberRange};
use crate::plan::Matches;
use crate::query::Condition;
use crate::request::Request;
use crate::source::Source;
use crate::value::parse_number;
use crate::{Budget, Definition, Error, KeyType, limits};

/// What a search returns, and in which order.
pub(super) struct Options<'a> {
    pub(super) offset: usize,
    pub(super) count: usize,
    pub(super) has_scores: bool,
    pub(super) has_payloads: bool,
    pub(super) has_sort_keys: bool,
    pub(super) is_ascending: bool,
    /// FILTER and GEOFILTER.
    pub(super) filters: Vec<Condition<'a>>,
    pub(super) decoration: Decoration<'a>,
    omits_content: bool,
    sort_name: Option<&'a [u8]>,
    /// RETURN: what to read, and its name in the reply.
    returned_names: Option<Vec<Aliased<'a>>>,
}

/// A property that is returned or sorted by.
pub(super) struct Property<'a> {
    pub(super) name: &'a [u8],
    pub(super) origin: Origin,
    /// The position in the schema, if the property is an attribute.
    pub(super) attribute: Option<usize>,
}

/// Where a property's value comes from.
pub(super) enum Origin {
    /// A position in [`Matches::distances`].
    Distance(usize),
    Document(Source),
}

impl<'a> Options<'a> {
    pub(super) fn parse(
        args: &mut Args<'a>,
        request: &mut Request<'a>,
        definition: &Definition,
        budget: &Budget,
    ) -> Result<Options<'a>, Error> {
        let mut options = Options {
            offset: 0,
            count: 10,
            has_scores: false,
            has_payloads: false,
            has_sort_keys: false,
            is_ascending: true,
            filters: Vec::new(),
            decoration: Decoration::default(),
            omits_content: false,
            sort_name: None,
            returned_names: None,
        };
        while let Some(arg) = args.next() {
            match keyword(arg).as_str() {
                "LIMIT" => {
                    (options.offset, options.count) = args.limit()?;
                    limits::SEARCH_RESULTS.check(options.offset.saturating_add(options.count))?;
                }
                "NOCONTENT" => options.omits_content = true,
                "WITHSCORES" => options.has_scores = true,
                "WITHPAYLOADS" => options.has_payloads = true,
                "WITHSORTKEYS" => options.has_sort_keys = true,
                "SORTBY" if options.sort_name.is_some() => {
                    return Err(Error::invalid("Multiple SORTBY steps are not allowed"));
                }
                "SORTBY" => {
                    options.sort_name = Some(property_name(args.value("SORTBY")?));
                    options.is_ascending = args.accept("ASC") || !args.accept("DESC");
                }
                "RETURN" => {
                    options.returned_names = Some(args.aliased_list("RETURN", |name| name)?)
                }
                "FILTER" => options.filters.push(numeric_filter(args, definition)?),
                "GEOFILTER" => options.filters.push(geo_filter(args, definition)?),
                "HIGHLIGHT" => options.decoration.parse_highlight(args, definition)?,
                "SUMMARIZE" => options.decoration.parse_summarize(args, definition)?,
                _ => request.parse_option(arg, args, definition, budget)?,
            }
        }
        let has_arrays = definition.key_type() == KeyType::Json && request.dialect >= 3;
        if has_arrays && options.decoration.is_requested() {
            return Err(Error::unsupported("HIGHLIGHT or SUMMARIZE of JSON in DIALECT 3 and 4"));
        }
        Ok(options)
    }

    pub(super) fn has_content(&self) -> bool {
        !self.omits_content && self.returned_names.as_ref().is_none_or(|names| !names.is_empty())
    }

    /// Returns the number of parts that the reply has for each document.
    pub(super) fn part_count(&self) -> usize {
        let optional = [self.has_scores, self.has_payloads, self.has_sort_keys, self.has_content()];
        1 + optional.into_iter().filter(|&is_present| is_present).count()
    }

    pub(super) fn sort_key(
        &self,
        definition: &Definition,
        matches: &Matches<'_>,
    ) -> Result<Option<Property<'a>>, Error> {
        let Some(name) = self.sort_name else { return Ok(None) };
        let property = Property::resolve(name, name, definition, matches)?;
        if property.attribute.is_none() && !property.is_distance() {
            let name = quoted(name);
            return Err(Error::invalid(format!("Property `{name}` not loaded nor in schema")));
        }
        Ok(Some(property))
    }

    /// Resolves RETURN. As in Redis, the distances come first, and then the sort key.
    pub(super) fn returned(
        &self,
        definition: &Definition,
        matches: &Matches<'_>,
    ) -> Result<Option<Vec<Property<'a>>>, Error> {
        let Some(names) = &self.returned_names else { return Ok(None) };
        let mut properties = Vec::new();
        let mut seen = BTreeSet::new();
        for &(name, alias) in names {
            if seen.insert(alias) {
                properties.push(Property::resolve(name, alias, definition, matches)?);
            }
        }
        properties.sort_by_key(|property| {
            (!property.is_distance(), Some(property.name) != self.sort_name)
        });
        Ok(Some(properties))
    }
}

impl<'a> Property<'a> {
    fn resolve(
        name: &[u8],
        alias: &'a [u8],
        definition: &Definition,
        matches: &Matches<'_>,
    ) -> Result<Property<'a>, Error> {
        let origin = match matches.distances.iter().position(|distances| distances.name == name) {
            Some(position) => Origin::Distance(position),
            None => Origin::Document(Source::named(name, definition)?),
        };
        let attribute = definition.field(name).map(|(attribute, _)| attribute);
        Ok(Property { name: alias, origin, attribute })
    }

    pub(super) fn is_distance(&self) -> bool {
        matches!(self.origin, Origin::Distance(_))
    }
}

fn numeric_filter<'a>(
    args: &mut Args<'_>,
    definition: &Definition,
) -> Result<Condition<'a>, Error> {
    let field = definition.field(args.value("FILTER")?);
    let mut bound = || {
        let text = args.value("FILTER")?;
        let bare = text.strip_prefix(b"(");
        let number = parse_number(bare.unwrap_or(text)).ok_or_else(|| args::malformed("FILTER"))?;
        Ok::<_, Error>((number, bare.is_some()))
    };
    let range = NumberRange::new(bound()?, bound()?);
    match field {
        Some((attribute, field)) if matches!(field.kind, FieldKind::Numeric) => {
            Ok(Condition::Range { attribute, range })
        }
        _ => Err(Error::invalid("Bad arguments for FILTER: Expected a NUMERIC field")),
    }
}

fn geo_filter<'a>(args: &mut Args<'_>, definition: &Definition) -> Result<Condition<'a>, Error> {
    let mut next = || args.value("GEOFILTER");
    let field = definition.field(next()?);
    let circle = Circle::parse([next()?, next()?, next()?, next()?])?;
    match field {
        Some((attribute, field)) if matches!(field.kind, FieldKind::Geo) => {
            Ok(Condition::Near { attribute, circle })
        }
        _ => Err(Error::invalid("Bad arguments for GEOFILTER: Expected a GEO field")),
    }
}
