//! FT.AGGREGATE: rows flow from the matches of a query through a pipeline of stages.
//!
//! Only GROUPBY and SORTBY keep rows. Every other stage handles one row at a time.

mod cursor;
mod cursors;
mod group;
mod merge;
mod options;
mod pipeline;

use std::cell::Cell;

use wire::reply::Reply;

pub use self::cursor::Cursor;
pub use self::cursors::{CursorRequest, Cursors};
use self::group::{Grouping, Groups};
pub(crate) use self::merge::ShardRows;
use self::options::Options;
use self::pipeline::{Load, Pipeline, Stage};
use crate::order::{self, Top, compare_values};
use crate::partial::{Layer, Scope};
use crate::plan::Matches;
use crate::request::Request;
use crate::source::Form;
use crate::value::Value;
use crate::{Budget, Error, Index, limits, results};

/// The properties of a document or a group.
struct Row {
    /// The document, until the rows are grouped or have left their shard.
    id: Option<u32>,
    /// By slot. The slots after the last value may be left out. With `LOAD *`, a row from another
    /// shard has a further slot with a list of the names and values in its document.
    values: Vec<Option<Value>>,
}

impl Row {
    fn get(&self, slot: usize) -> &Option<Value> {
        self.values.get(slot).unwrap_or(&None)
    }

    fn set(&mut self, slot: usize, value: Option<Value>) {
        if self.values.len() <= slot {
            self.values.resize(slot + 1, None);
        }
        self.values[slot] = value;
    }

    fn footprint(&self) -> usize {
        let value =
            |value: &Option<Value>| value.as_ref().map_or(size_of::<Value>(), Value::footprint);
        size_of::<Row>() + self.values.iter().map(value).sum::<usize>()
    }
}

type Rows<'r> = Box<dyn Iterator<Item = Result<Row, Error>> + 'r>;

impl Index {
    /// Runs FT.AGGREGATE with the arguments after the index name.
    ///
    /// With WITHCURSOR it writes nothing and returns the rows. Otherwise it writes the reply.
    pub fn aggregate(
        &self,
        args: &[&[u8]],
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<Option<Cursor>, Error> {
        let plan = Plan::new(Layer { index: self, scope: Scope::default() }, args, budget)?;
        let run = plan.aggregation();
        let rows = run.source(&plan.matches, &plan.pipeline, plan.options.adds_scores)?;
        plan.finish(run.stages(&plan.pipeline.stages, rows)?, reply)
    }
}

/// An aggregation whose matches have been found.
struct Plan<'r> {
    index: &'r Index,
    request: Request<'r>,
    options: Options<'r>,
    matches: Matches<'r>,
    pipeline: Pipeline,
    budget: &'r Budget,
    total: Cell<usize>,
}

impl<'r> Plan<'r> {
    fn new(
        Layer { index, scope }: Layer<'r>,
        args: &'r [&'r [u8]],
        budget: &'r mut Budget,
    ) -> Result<Self, Error> {
        let (mut request, mut args) = Request::begin(args, index.definition(), scope, budget)?;
        let options = Options::parse(&mut args, &mut request, index.definition(), budget)?;
        let matches = Matches::find(index, &request, Vec::new(), budget)?;
        let pipeline = Pipeline::new(&options, index.definition(), &matches, budget)?;
        let total = Cell::new(matches.len());
        Ok(Plan { index, request, options, matches, pipeline, budget, total })
    }

    fn aggregation(&self) -> Aggregation<'_> {
        let Plan { index, request, budget, total, .. } = self;
        Aggregation { index, request, budget, total }
    }

    /// Writes the reply with the rows of the last stage, or returns them as a cursor.
    fn finish(&self, rows: Rows<'_>, reply: &mut Reply<'_>) -> Result<Option<Cursor>, Error> {
        let mut cursor = Cursor::new(self.options.cursor.unwrap_or_default());
        for row in rows {
            let properties = self.aggregation().output(row?, &self.pipeline)?;
            cursor.push(properties, self.budget)?;
        }
        cursor.total = self.total.get();
        if self.options.cursor.is_some() {
            return Ok(Some(cursor));
        }
        cursor.write_rows(usize::MAX, reply);
        Ok(None)
    }
}

/// What the stages of a running aggregation share.
#[derive(Clone, Copy)]
struct Aggregation<'r> {
    index: &'r Index,
    request: &'r Request<'r>,
    budget: &'r Budget,
    /// The number of matches or groups, less the rows that a FILTER has rejected.
    total: &'r Cell<usize>,
}

impl<'r> Aggregation<'r> {
    /// Returns a row for each match: in the order of the keys, or of the distances after KNN.
    fn source(
        self,
        matches: &'r Matches<'r>,
        pipeline: &Pipeline,
        adds_scores: bool,
    ) -> Result<Rows<'r>, Error> {
        let nearest = matches.nearest();
        let limit = if nearest.is_some() { usize::MAX } else { pipeline.rows_needed() };
        let mut ids = self.index.first_by_key(&matches.ids, limit, self.budget)?;
        if let Some(distances) = nearest {
            self.budget.spend(ids.len() * 10)?;
            ids.sort_by_cached_key(|&id| distances.get(id).map(Value::Number));
        }
        let scores = adds_scores.then(|| matches.scores(self.index, self.request, self.budget));
        let scores = scores.transpose()?;
        Ok(Box::new(ids.into_iter().map(move |id| {
            self.budget.spend(20 + 4 * matches.distances.len())?;
            let distances = matches.distances.iter().map(|distances| distances.get(id));
            let score = scores
                .as_ref()
                .map(|(ids, scores)| Some(scores[ids.partition_point(|&other| other < id)]));
            let values = distances.chain(score).map(|number| number.map(Value::Number));
            Ok(Row { id: Some(id), values: values.collect() })
        })))
    }

    fn stages(
        self,
        stages: impl IntoIterator<Item = &'r Stage>,
        rows: Rows<'r>,
    ) -> Result<Rows<'r>, Error> {
        stages.into_iter().try_fold(rows, |rows, stage| self.stage(stage, rows))
    }

    fn stage(self, stage: &'r Stage, mut rows: Rows<'r>) -> Result<Rows<'r>, Error> {
        let budget = self.budget;
        Ok(match stage {
            Stage::Load(loads) => Box::new(rows.map(move |row| self.load(row?, loads))),
            Stage::Apply { expression, slot } => Box::new(rows.map(move |row| {
                let mut row = row?;
                row.set(*slot, Some(expression.evaluate(&row.values, budget)?));
                limits::RESULT_BYTES.check(row.footprint())?;
                Ok(row)
            })),
            Stage::Filter(expression) => Box::new(rows.filter_map(move |row| {
                let check = |row: Row| {
                    let passes = expression.evaluate(&row.values, budget)?.is_true();
                    self.total.update(|total| total.saturating_sub(usize::from(!passes)));
                    Ok(passes.then_some(row))
                };
                row.and_then(check).transpose()
            })),
            Stage::Limit { offset, count } => {
                // `skip` would also skip errors.
                for row in rows.by_ref().take(*offset) {
                    row?;
                }
                Box::new(rows.take(*count))
            }
            Stage::Sort { keys, limit } => Box::new(self.sort(rows, keys, *limit)?.map(Ok)),
            Stage::Group(grouping) => {
                self.group_rows(grouping, grouping.reduce(rows, self.index.seed, budget)?)
            }
        })
    }

    fn group_rows(self, grouping: &Grouping, groups: Groups) -> Rows<'r> {
        let rows = grouping.finish(groups);
        self.total.set(rows.len());
        Box::new(rows.into_iter().map(Ok))
    }

    fn load(self, mut row: Row, loads: &[Load]) -> Result<Row, Error> {
        let Some(id) = row.id else { return Ok(row) };
        let is_all_matches = self.request.reply_form() == Form::AllMatches;
        let mut bytes = 0;
        for load in loads {
            let form =
                if is_all_matches && load.is_explicit { Form::AllMatches } else { Form::Typed };
            let value = self.index.read(id, &load.source, form, self.budget)?;
            bytes += value.as_ref().map_or(0, Value::footprint);
            limits::RESULT_BYTES.check(bytes)?;
            row.set(load.slot, if load.is_folded { value.map(order::lowercase) } else { value });
        }
        Ok(row)
    }

    /// Sorts by `keys`, each a slot and whether it ascends. Ties keep their order, or reverse it
    /// if the last key descends.
    fn sort(
        self,
        rows: Rows<'r>,
        keys: &[(usize, bool)],
        limit: usize,
    ) -> Result<impl Iterator<Item = Row> + use<>, Error> {
        let budget = self.budget;
        let is_ascending = keys.last().is_none_or(|&(_, is_ascending)| is_ascending);
        let mut top = Top::new(limit, |left: &(usize, Row), right: &(usize, Row)| {
            let mut orders = keys.iter().map(|&(slot, is_ascending)| {
                compare_values(left.1.get(slot), right.1.get(slot), is_ascending)
            });
            let by_arrival = || compare_values(&Some(left.0), &Some(right.0), is_ascending);
            orders.find(|order| order.is_ne()).unwrap_or_else(by_arrival)
        });
        for (number, row) in rows.enumerate() {
            let row = row?;
            budget.hold(row.footprint())?;
            budget.spend(keys.len() * 2)?;
            top.offer((number, row), budget, |(_, row)| budget.release(row.footprint()))?;
        }
        Ok(top.into_sorted(budget)?.into_iter().map(|(_, row)| row))
    }

    /// Returns the names and values that the reply has for a row.
    fn output(self, row: Row, pipeline: &Pipeline) -> Result<Vec<(Value, Value)>, Error> {
        let document = match (row.id, row.get(pipeline.names.len())) {
            (Some(id), _) if pipeline.loads_all => self.document(id, pipeline)?,
            (_, Some(Value::List(document))) => document.to_vec(),
            _ => Vec::new(),
        };
        let named = pipeline.names.iter().zip(row.values);
        let named = named.filter_map(|(name, value)| Some((Value::Text(name.clone()), value?)));
        let loaded =
            document.as_chunks().0.iter().map(|[name, value]| (name.clone(), value.clone()));
        Ok(named.chain(loaded).collect())
    }

    /// Returns the names and values, in turn, that `LOAD *` adds to a row.
    fn document(self, id: u32, pipeline: &Pipeline) -> Result<Vec<Value>, Error> {
        let (form, mut document) = (self.request.reply_form(), Vec::new());
        results::visit_document(self.index, id, form, self.budget, |name, value| {
            self.budget.spend(pipeline.names.len() / 4 + value.len() / 64)?;
            if !pipeline.names.iter().any(|known| **known == *name) {
                document.extend([Value::text(name), Value::text(value)]);
            }
            Ok(())
        })?;
        Ok(document)
    }
}
