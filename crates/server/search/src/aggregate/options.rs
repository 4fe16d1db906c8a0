//! The arguments of FT.AGGREGATE. Properties are still names here.

use crate::args::{self, Aliased, Args, keyword, property_name};
use crate::error::quoted;
use crate::request::Request;
use crate::{Budget, Definition, Error, limits};

const MAX_IDLE_MS: u64 = 300_000;

/// The steps and options of an aggregation.
#[derive(Default)]
pub(super) struct Options<'a> {
    pub(super) steps: Vec<Step<'a>>,
    pub(super) adds_scores: bool,
    pub(super) cursor: Option<CursorOptions>,
}

/// The options of WITHCURSOR.
#[derive(Clone, Copy, Debug)]
pub(super) struct CursorOptions {
    pub(super) count: usize,
    pub(super) max_idle_ms: u64,
}

impl Default for CursorOptions {
    fn default() -> CursorOptions {
        CursorOptions { count: 1000, max_idle_ms: MAX_IDLE_MS }
    }
}

/// A clause of the command.
pub(super) enum Step<'a> {
    LoadAll,
    Load(Vec<Aliased<'a>>),
    Apply {
        expression: &'a [u8],
        name: &'a [u8],
    },
    Filter(&'a [u8]),
    Group {
        properties: &'a [&'a [u8]],
        reducers: Vec<Reduce<'a>>,
    },
    /// Each key is a property and whether it ascends.
    Sort {
        keys: Vec<(&'a [u8], bool)>,
        max: Option<usize>,
    },
    Limit {
        offset: usize,
        count: usize,
    },
}

/// A REDUCE clause.
pub(super) struct Reduce<'a> {
    pub(super) function: &'a [u8],
    pub(super) arguments: &'a [&'a [u8]],
    pub(super) name: Vec<u8>,
}

impl<'a> Options<'a> {
    pub(super) fn parse(
        args: &mut Args<'a>,
        request: &mut Request<'a>,
        definition: &Definition,
        budget: &Budget,
    ) -> Result<Options<'a>, Error> {
        let mut options = Options::default();
        while let Some(arg) = args.next() {
            match keyword(arg).as_str() {
                "LOAD" if args.accept("*") => options.steps.push(Step::LoadAll),
                "LOAD" => options.steps.push(Step::Load(args.aliased_list("LOAD", property_name)?)),
                "APPLY" => {
                    let expression = args.value("APPLY")?;
                    let name = if args.accept("AS") { args.value("AS")? } else { expression };
                    options.steps.push(Step::Apply { expression, name });
                }
                "FILTER" => options.steps.push(Step::Filter(args.value("FILTER")?)),
                "GROUPBY" => options.steps.push(parse_group(args)?),
                "SORTBY" => {
                    // As in Redis, a LIMIT directly before SORTBY applies to the sorted rows.
                    let limit = options.steps.pop_if(|step| matches!(step, Step::Limit { .. }));
                    options.steps.push(parse_sort(args)?);
                    options.steps.extend(limit);
                }
                "LIMIT" => {
                    let (offset, count) = args.limit()?;
                    options.steps.push(Step::Limit { offset, count });
                }
                "ADDSCORES" => options.adds_scores = true,
                "WITHCURSOR" => options.cursor = Some(parse_cursor(args)?),
                option @ ("WITHSCHEMA" | "WITHSCORES" | "WITHSORTKEYS" | "WITHPAYLOADS") => {
                    return Err(Error::unsupported(format!("{option} in FT.AGGREGATE")));
                }
                _ => request.parse_option(arg, args, definition, budget)?,
            }
            limits::STAGES.check(options.steps.len())?;
        }
        Ok(options)
    }
}

fn parse_group<'a>(args: &mut Args<'a>) -> Result<Step<'a>, Error> {
    let properties = args.list("GROUPBY")?;
    if let Some(property) = properties.iter().find(|property| !property.starts_with(b"@")) {
        let name = quoted(property);
        return Err(Error::invalid(format!(
            "Bad arguments for GROUPBY: Unknown property `{name}`. Did you mean `@{name}`?"
        )));
    }
    let mut reducers = Vec::new();
    while args.accept("REDUCE") {
        let function = args.value("REDUCE")?;
        let arguments = args.list("REDUCE")?;
        let name = if args.accept("AS") {
            args.value("AS")?.to_vec()
        } else {
            let names: Vec<_> = arguments.iter().map(|name| property_name(name)).collect();
            [b"__generated_alias", function, &names.join(&b',')].concat().to_ascii_lowercase()
        };
        reducers.push(Reduce { function, arguments, name });
    }
    Ok(Step::Group { properties, reducers })
}

fn parse_sort<'a>(args: &mut Args<'a>) -> Result<Step<'a>, Error> {
    let mut list = Args::new(args.list("SORTBY")?);
    let mut keys = Vec::new();
    while let Some(property) = list.next() {
        let Some(name) = property.strip_prefix(b"@") else {
            let name = quoted(property);
            return Err(Error::invalid(format!("MISSING ASC or DESC after sort field ({name})")));
        };
        keys.push((name, list.accept("ASC") || !list.accept("DESC")));
    }
    limits::PROPERTIES.check(keys.len())?;
    let max = if args.accept("MAX") { Some(args.count("MAX")?) } else { None };
    Ok(Step::Sort { keys, max: max.filter(|&max| max > 0) })
}

fn parse_cursor(args: &mut Args<'_>) -> Result<CursorOptions, Error> {
    let mut options = CursorOptions::default();
    let positive = |args: &mut Args<'_>, option| match args.count(option)? {
        0 => Err(args::out_of_range(option)),
        count => Ok(count),
    };
    loop {
        if args.accept("COUNT") {
            options.count = positive(args, "COUNT")?;
        } else if args.accept("MAXIDLE") {
            options.max_idle_ms = MAX_IDLE_MS.min(positive(args, "MAXIDLE")? as u64);
        } else {
            return Ok(options);
        }
    }
}
