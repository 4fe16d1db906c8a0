//! Turns the steps of an aggregation into stages, and the names of properties into slots of a row.

use std::sync::Arc;

use super::group::{Grouping, Reducer};
use super::options::{Options, Reduce, Step};
use crate::args::{Aliased, property_name};
use crate::error::quoted;
use crate::expression::Expression;
use crate::plan::Matches;
use crate::source::Source;
use crate::{Budget, Definition, Error, KeyType, limits};

/// Redis keeps this many rows after a SORTBY that has neither MAX nor a LIMIT.
const DEFAULT_SORT_LIMIT: usize = 10;

/// The stages of an aggregation.
pub(super) struct Pipeline {
    pub(super) stages: Vec<Stage>,
    /// The name of each slot of the rows that the last stage yields.
    pub(super) names: Vec<Arc<[u8]>>,
    /// `LOAD *`.
    pub(super) loads_all: bool,
    is_grouped: bool,
}

/// An operation on rows.
pub(super) enum Stage {
    Load(Vec<Load>),
    Apply {
        expression: Expression,
        slot: usize,
    },
    Filter(Expression),
    Group(Grouping),
    /// Each key is a slot and whether it ascends.
    Sort {
        keys: Vec<(usize, bool)>,
        limit: usize,
    },
    Limit {
        offset: usize,
        count: usize,
    },
}

/// Copies a property from the document into a slot.
pub(super) struct Load {
    pub(super) source: Source,
    pub(super) slot: usize,
    /// Whether LOAD names the property. Otherwise a later step uses it.
    pub(super) is_explicit: bool,
    /// Whether the value is converted to lower case.
    pub(super) is_folded: bool,
}

impl Pipeline {
    pub(super) fn new(
        options: &Options<'_>,
        definition: &Definition,
        matches: &Matches<'_>,
        budget: &Budget,
    ) -> Result<Pipeline, Error> {
        let distances = matches.distances.iter().map(|distances| &*distances.name);
        let names = distances.chain(options.adds_scores.then_some(&b"__score"[..]));
        let pipeline = Pipeline {
            stages: Vec::new(),
            names: names.map(Arc::from).collect(),
            loads_all: false,
            is_grouped: false,
        };
        let mut builder = Builder { pipeline, definition, budget };
        for (position, step) in options.steps.iter().enumerate() {
            builder.add(step, &options.steps[position + 1..])?;
        }
        Ok(builder.pipeline)
    }

    /// Returns how many matches the stages can read at most.
    pub(super) fn rows_needed(&self) -> usize {
        let mut stages = self.stages.iter();
        match stages.find(|stage| !matches!(stage, Stage::Load(_) | Stage::Apply { .. })) {
            Some(Stage::Limit { offset, count }) => offset.saturating_add(*count),
            _ => usize::MAX,
        }
    }
}

struct Builder<'b> {
    pipeline: Pipeline,
    definition: &'b Definition,
    budget: &'b Budget,
}

impl Builder<'_> {
    fn add(&mut self, step: &Step<'_>, later: &[Step<'_>]) -> Result<(), Error> {
        let stage = match step {
            Step::LoadAll | Step::Load(_) if self.pipeline.is_grouped => {
                return Err(Error::invalid("LOAD cannot be applied after projectors or reducers"));
            }
            Step::LoadAll => {
                self.pipeline.loads_all = true;
                return Ok(());
            }
            Step::Load(properties) => self.load(properties)?,
            Step::Apply { expression, name } => {
                let expression = self.expression(expression)?;
                let slot = self.find(name)?.map_or_else(|| self.new_slot(name), Ok)?;
                Stage::Apply { expression, slot }
            }
            Step::Filter(expression) => Stage::Filter(self.expression(expression)?),
            Step::Group { properties, reducers } => self.group(properties, reducers)?,
            Step::Sort { keys, max } => {
                let keys = keys.iter().map(|&(name, ascends)| Ok((self.slot(name)?, ascends)));
                let keys = keys.collect::<Result<_, Error>>()?;
                Stage::Sort { keys, limit: sort_limit(*max, later) }
            }
            Step::Limit { offset, count } => Stage::Limit { offset: *offset, count: *count },
        };
        self.pipeline.stages.push(stage);
        Ok(())
    }

    fn load(&mut self, properties: &[Aliased<'_>]) -> Result<Stage, Error> {
        let mut loads = Vec::new();
        for &(property, name) in properties {
            // A distance, or a property that is already loaded.
            if self.find(name)?.is_none() {
                let source = Source::named(property, self.definition)?;
                let slot = self.new_slot(name)?;
                loads.push(Load { source, slot, is_explicit: true, is_folded: false });
            }
        }
        Ok(Stage::Load(loads))
    }

    fn group(&mut self, properties: &[&[u8]], reduces: &[Reduce<'_>]) -> Result<Stage, Error> {
        let names = properties.iter().map(|property| property_name(property));
        let keys = names.clone().map(|name| self.slot(name)).collect::<Result<_, _>>()?;
        let mut reducers = Vec::new();
        for reduce in reduces {
            reducers.push(Reducer::parse(reduce, &mut |name| self.slot(name))?);
        }
        self.pipeline.names.clear();
        self.pipeline.is_grouped = true;
        for name in names.chain(reduces.iter().map(|reduce| &*reduce.name)) {
            if self.find(name)?.is_some() {
                let name = quoted(name);
                return Err(Error::invalid(format!("Property `{name}` specified more than once")));
            }
            self.new_slot(name)?;
        }
        Ok(Stage::Group(Grouping { keys, reducers }))
    }

    fn expression(&mut self, text: &[u8]) -> Result<Expression, Error> {
        self.budget.spend(text.len())?;
        Expression::parse(text, &mut |name| self.slot(name))
    }

    /// Returns the slot of a property. An attribute that is not loaded yet is loaded first.
    fn slot(&mut self, name: &[u8]) -> Result<usize, Error> {
        if let Some(slot) = self.find(name)? {
            return Ok(slot);
        }
        let field = self.definition.field(name).map(|(_, field)| field);
        let loads_all = self.pipeline.loads_all;
        let is_in_hash = loads_all && self.definition.key_type() == KeyType::Hash;
        if self.pipeline.is_grouped || !(field.is_some() || is_in_hash || name == b"__key") {
            let name = quoted(name);
            return Err(Error::invalid(format!("Property `{name}` not loaded nor in pipeline")));
        }
        let load = Load {
            source: Source::named(name, self.definition)?,
            slot: self.new_slot(name)?,
            is_explicit: false,
            is_folded: !loads_all && field.is_some_and(|field| field.sorts_in_lowercase()),
        };
        let slot = load.slot;
        match self.pipeline.stages.last_mut() {
            Some(Stage::Load(loads)) => loads.push(load),
            _ => self.pipeline.stages.push(Stage::Load(vec![load])),
        }
        Ok(slot)
    }

    fn find(&self, name: &[u8]) -> Result<Option<usize>, Error> {
        self.budget.spend(1 + self.pipeline.names.len() / 4)?;
        Ok(self.pipeline.names.iter().position(|known| **known == *name))
    }

    fn new_slot(&mut self, name: &[u8]) -> Result<usize, Error> {
        self.pipeline.names.push(name.into());
        limits::PROPERTIES.check(self.pipeline.names.len())?;
        Ok(self.pipeline.names.len() - 1)
    }
}

/// Returns how many rows a SORTBY keeps, given its MAX and the steps after it.
fn sort_limit(max: Option<usize>, later: &[Step<'_>]) -> usize {
    let mut until_group = later.iter().take_while(|step| !matches!(step, Step::Group { .. }));
    let is_limit = |step: &Step<'_>| matches!(step, Step::Limit { .. });
    match (later.iter().find(|step| !matches!(step, Step::Load(_) | Step::Apply { .. })), max) {
        (Some(Step::Limit { offset, count }), _) => offset.saturating_add(*count),
        (_, Some(max)) => max,
        _ if until_group.any(is_limit) => usize::MAX,
        _ => DEFAULT_SORT_LIMIT,
    }
}
