//! Runs KNN and VECTOR_RANGE on the index of a VECTOR attribute.

use roaring::RoaringBitmap;
use vector::Neighbour;

use crate::definition::{FieldKind, VectorOptions};
use crate::query::VectorQuery;
use crate::{Budget, Error, Index};

/// A search of a graph computes about this many distances for each candidate that it keeps.
const DISTANCES_PER_CANDIDATE: f64 = 20.0;

/// Returns the `count` members of `allowed` that are nearest to the query's vector.
pub(super) fn nearest(
    index: &Index,
    query: &VectorQuery<'_>,
    count: usize,
    allowed: &RoaringBitmap,
    budget: &Budget,
) -> Result<Vec<Neighbour>, Error> {
    let (vectors, options) = attribute(index, query);
    let (allowed_count, all) = (allowed.len() as usize, index.len());
    let count = count.min(allowed_count);
    if count == 0 {
        return budget.lend(|_| vectors.check(query.vector).map(|()| Vec::new()));
    }
    let ef = query.ef_runtime.unwrap_or(options.ef_runtime).clamp(count, all);
    let is_filtered = allowed_count < all;
    // The fewer documents a filter allows, the more of the graph a search must visit.
    let graph_cost = ef as f64 * DISTANCES_PER_CANDIDATE * all as f64 / allowed_count as f64;
    if options.is_graph() && !query.is_exact && graph_cost < allowed_count as f64 {
        let is_allowed = |id| allowed.contains(id);
        let filter = is_filtered.then_some(&is_allowed as &dyn Fn(u32) -> bool);
        return budget.lend(|steps| vectors.nearest(query.vector, count, ef, filter, steps));
    }

    // The vector index breaks ties by ID, which depends on the order of insertion. So fetch all the
    // documents that tie for the last place, and choose among them by key.
    let mut wanted = count + 1;
    loop {
        let mut found = budget.lend(|steps| {
            if is_filtered || options.is_graph() {
                vectors.nearest_among(query.vector, wanted, &mut allowed.iter(), steps)
            } else {
                vectors.nearest(query.vector, wanted, wanted, None, steps)
            }
        })?;
        if found.len() < wanted || found[count - 1].distance < found[wanted - 1].distance {
            budget.spend(found.len() * 10)?;
            let key = |neighbour: &Neighbour| &index.entry(neighbour.id).key;
            found.sort_unstable_by(|left, right| {
                left.distance.total_cmp(&right.distance).then_with(|| key(left).cmp(key(right)))
            });
            found.truncate(count);
            return Ok(found);
        }
        wanted = (wanted * 16).min(allowed_count + 1);
    }
}

/// Returns the documents within `radius` of the query's vector.
pub(super) fn within(
    index: &Index,
    query: &VectorQuery<'_>,
    radius: f64,
    budget: &Budget,
) -> Result<Vec<Neighbour>, Error> {
    let (vectors, options) = attribute(index, query);
    let epsilon = query.epsilon.unwrap_or(options.epsilon);
    budget.lend(|steps| vectors.within(query.vector, radius, epsilon, steps))
}

fn attribute<'i>(index: &'i Index, query: &VectorQuery<'_>) -> (&'i vector::Index, VectorOptions) {
    let kind = &index.definition().fields[query.attribute].kind;
    match (index.attributes[query.attribute].vectors(), kind) {
        (Some(vectors), FieldKind::Vector(options)) => (vectors, *options),
        _ => unreachable!("the parser checks the type of the attribute"),
    }
}
