//! FT.AGGREGATE in [parts](crate::partial).
//!
//! Each shard runs the stages up to the first that needs the rows of all shards, and sends only
//! what that stage can keep. The rest of the pipeline runs on the merged rows.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use wire::reply::Reply;

use super::group::{Grouping, Groups};
use super::pipeline::Stage;
use super::{Cursor, Plan, Row, Rows};
use crate::partial::{Layer, Scope};
use crate::value::Value;
use crate::{Budget, Definition, Error, Index};

/// One shard's part of an aggregation.
#[derive(Serialize, Deserialize)]
pub(crate) struct ShardRows {
    definition: Vec<Vec<u8>>,
    total: usize,
    /// Empty if the shard has grouped its rows.
    rows: Vec<ShardRow>,
    groups: Groups,
}

#[derive(Serialize, Deserialize)]
struct ShardRow {
    key: Arc<[u8]>,
    values: Vec<Option<Value>>,
}

impl ShardRows {
    /// Runs the first stages of FT.AGGREGATE on the documents of a layer.
    pub(crate) fn find(
        layer: Layer<'_>,
        args: &[&[u8]],
        budget: &mut Budget,
    ) -> Result<ShardRows, Error> {
        let (index, plan) = (layer.index, Plan::new(layer, args, budget)?);
        let (run, (local, rest)) = (plan.aggregation(), plan.split());
        let rows = run.source(&plan.matches, &plan.pipeline, plan.options.adds_scores)?;
        let rows = run.stages(local, rows)?;
        let (rows, groups) = match plan.shard_grouping() {
            Some(grouping) => (Vec::new(), grouping.reduce(rows, index.seed, plan.budget)?),
            None => {
                let rows = match rest.first().filter(|_| plan.matches.nearest_count.is_none()) {
                    Some(sort @ Stage::Sort { .. }) => run.stage(sort, rows)?,
                    Some(Stage::Limit { offset, count }) => {
                        Box::new(rows.take(offset.saturating_add(*count)))
                    }
                    _ => rows,
                };
                // Only this shard has the documents. No earlier stage reads what a later one loads.
                let loads = rest.iter().filter(|stage| matches!(stage, Stage::Load(_)));
                (plan.shard_rows(run.stages(loads, rows)?)?, Groups::default())
            }
        };
        let (definition, total) = (index.definition().to_args(), plan.total.get());
        Ok(ShardRows { definition, total, rows, groups })
    }

    /// Runs the remaining stages on the parts of all shards. The result is that of
    /// [`Index::aggregate`].
    pub(crate) fn merge(
        parts: Vec<ShardRows>,
        (args, seed): (&[&[u8]], [u8; 16]),
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<Option<Cursor>, Error> {
        // An empty index has the same pipeline as the shards.
        let definition = &parts.first().ok_or(Error::InvalidPart)?.definition;
        let index = Index::new(Definition::from_args(definition)?, seed);
        let plan = Plan::new(Layer { index: &index, scope: Scope::default() }, args, budget)?;
        let (run, (_, rest)) = (plan.aggregation(), plan.split());
        let total = parts.iter().map(|part| part.total).sum();
        plan.total.set(plan.matches.nearest_count.map_or(total, |count| count.min(total)));
        let rows = if let Some(grouping) = plan.shard_grouping() {
            let mut groups = Groups::default();
            for part in parts {
                groups.merge(part.groups, plan.budget)?;
            }
            run.stages(&rest[1..], run.group_rows(grouping, groups))?
        } else {
            run.stages(rest, plan.merged_rows(parts)?)?
        };
        plan.finish(rows, reply)
    }
}

impl Plan<'_> {
    /// Splits the stages into those that a shard runs by itself, and the rest. After KNN, even the
    /// first stage must see only the nearest documents of all shards.
    fn split(&self) -> (&[Stage], &[Stage]) {
        let is_local = |stage: &&Stage| {
            matches!(stage, Stage::Load(_) | Stage::Apply { .. } | Stage::Filter(_))
                && self.matches.nearest_count.is_none()
        };
        self.pipeline.stages.split_at(self.pipeline.stages.iter().take_while(is_local).count())
    }

    /// Returns the first GROUPBY, if the shards send its groups instead of rows.
    fn shard_grouping(&self) -> Option<&Grouping> {
        let Some(Stage::Group(grouping)) = self.split().1.first() else { return None };
        (grouping.is_mergeable() && self.matches.nearest_count.is_none()).then_some(grouping)
    }

    fn shard_rows(&self, rows: Rows<'_>) -> Result<Vec<ShardRow>, Error> {
        let pipeline = &self.pipeline;
        let is_grouped = pipeline.stages.iter().any(|stage| matches!(stage, Stage::Group(_)));
        let shard_row = |row: Result<Row, Error>| {
            let mut row = row?;
            let id = row.id.expect("no stage has grouped the rows");
            if pipeline.loads_all && !is_grouped {
                let document = self.aggregation().document(id, pipeline)?;
                row.set(pipeline.names.len(), Some(Value::List(document.into())));
            }
            let key = Arc::clone(&self.index.entry(id).key);
            self.budget.hold(row.footprint() + key.len())?;
            self.budget.spend(5 + row.footprint() / 16)?;
            Ok(ShardRow { key, values: row.values })
        };
        rows.map(shard_row).collect()
    }

    /// Returns the rows in the order in which one index would yield them.
    fn merged_rows(&self, parts: Vec<ShardRows>) -> Result<Rows<'_>, Error> {
        let mut rows = Vec::from_iter(parts.into_iter().flat_map(|part| part.rows));
        self.budget.spend(2 * rows.len() * (rows.len() + 1).ilog2() as usize)?;
        rows.sort_by(|left, right| left.key.cmp(&right.key));
        if let Some(count) = self.matches.nearest_count {
            let slot = self.matches.distances.len() - 1;
            rows.sort_by(|left, right| left.values.get(slot).cmp(&right.values.get(slot)));
            rows.truncate(count);
        }
        Ok(Box::new(rows.into_iter().map(|row| Ok(Row { id: None, values: row.values }))))
    }
}
