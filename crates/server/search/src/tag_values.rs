//! FT.TAGVALS.

use std::collections::BTreeSet;

use wire::reply::Reply;

use crate::index::Structure;
use crate::partial::Scope;
use crate::{Budget, Error, Index};

impl Index {
    /// Writes the reply of FT.TAGVALS: the distinct tags of an attribute.
    pub fn tag_values(
        &self,
        field: &[u8],
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        write(self.tags(field, Scope::default(), budget)?.into_iter(), reply);
        Ok(())
    }

    /// Returns the tags of the documents in `scope`, in ascending order.
    pub(crate) fn tags(
        &self,
        field: &[u8],
        scope: Scope<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<&[u8]>, Error> {
        budget.begin_command();
        let (position, _) =
            self.definition().field(field).ok_or_else(|| Error::invalid("No such field"))?;
        let Structure::Tags(tags) = &self.attributes[position].structure else {
            return Err(Error::invalid("Not a tag field"));
        };
        let selected = scope.select(self, &self.live, budget)?;
        budget.spend(tags.documents.len())?;
        let mut found = Vec::new();
        for (tag, ids) in &tags.documents {
            if selected.as_ref().is_none_or(|selected| !selected.is_disjoint(ids)) {
                budget.hold(tag.len() + 8)?;
                found.push(&**tag);
            }
        }
        Ok(found)
    }
}

/// Writes the reply from the tags of all shards.
pub(crate) fn merge(
    parts: Vec<Vec<Vec<u8>>>,
    budget: &Budget,
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    budget.spend(10 * parts.iter().map(Vec::len).sum::<usize>())?;
    let tags = BTreeSet::from_iter(parts.iter().flatten().map(Vec::as_slice));
    write(tags.into_iter(), reply);
    Ok(())
}

fn write<'t>(tags: impl ExactSizeIterator<Item = &'t [u8]>, reply: &mut Reply<'_>) {
    reply.set(tags.len());
    for tag in tags {
        reply.bulk(tag);
    }
}
