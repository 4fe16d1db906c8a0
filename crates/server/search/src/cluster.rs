//! A command that covers all shards of a cluster. See `docs/internals/cluster-search.md`.
//!
//! Each shard replies with its *part*, as one string. The proxy [merges](merge) the parts.

use serde::{Deserialize, Serialize};
use wire::bus::SlotSet;
use wire::command::CommandId;
use wire::reply::Reply;
use wire::slot::SLOTS;

use crate::index::Statistics;
use crate::partial::Content;
use crate::{Budget, Cursor, Definition, Error, Index, Progress, View};

/// Begins a part. It changes with the encoding.
const FORMAT: u8 = 1;

/// The shard that answers.
#[derive(Clone)]
pub struct Shard {
    /// The slots of which it has all current keys. It leaves out its other documents.
    pub slots: SlotSet,
    /// A random number, from which the ID of a cursor is made.
    pub random: u64,
}

#[derive(Serialize, Deserialize)]
struct Part {
    /// The first and the last slot of each run.
    slots: Vec<(u16, u16)>,
    random: u64,
    /// The digest of the definition, if the shard has the index.
    digest: Option<u64>,
    /// An error counts only if all shards have the same definition.
    answer: Result<Answer, String>,
}

#[derive(Serialize, Deserialize)]
enum Answer {
    /// One content for each layer of the index.
    Query(Vec<Content>),
    Info(Vec<Vec<u8>>, Box<Statistics>),
    /// Whether FT.DROPINDEX has deleted the documents.
    Deletion(bool),
}

/// What the parts of all shards amount to.
#[derive(Debug)]
pub enum Merged {
    /// The reply has been written.
    Reply,
    /// The rows of FT.AGGREGATE with WITHCURSOR, and a random number for the cursor's ID.
    Cursor(Cursor, u64),
    /// A slot or the definition has changed between the parts, so the command has to be repeated.
    Inconsistent,
    /// All shards have the definition with this digest, and may now delete its documents.
    MayDelete(u64),
    /// All shards have deleted them.
    Deleted,
}

impl Shard {
    /// Writes the part for FT.SEARCH, FT.AGGREGATE or FT.TAGVALS, given the arguments after the
    /// index name. It writes nothing, and fails, only if the steps of `budget` run out.
    pub fn query(
        &self,
        view: View<'_>,
        request: (CommandId, &[&[u8]]),
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        let answer = match view.contents(request, Some(&self.slots), reply.protocol(), budget) {
            Ok(contents) => Ok(Answer::Query(contents)),
            Err(Error::OutOfSteps) => return Err(Error::OutOfSteps),
            Err(error) => Err(error.to_string()),
        };
        self.write(Some(view.index), answer, reply);
        Ok(())
    }

    /// Writes the part for FT.INFO.
    pub fn info(&self, view: View<'_>, progress: Progress, reply: &mut Reply<'_>) {
        let statistics = Box::new(view.statistics(progress, Some(&self.slots)));
        let answer = Answer::Info(view.index.definition().to_args(), statistics);
        self.write(Some(view.index), Ok(answer), reply);
    }

    /// Writes the part for FT.DROPINDEX with DD.
    pub fn deletion(&self, index: &Index, has_deleted: bool, reply: &mut Reply<'_>) {
        self.write(Some(index), Ok(Answer::Deletion(has_deleted)), reply);
    }

    /// Writes the part of a shard that lacks the index. `error` is the reply if all shards do.
    pub fn unknown_index(&self, error: String, reply: &mut Reply<'_>) {
        self.write(None, Err(error), reply);
    }

    fn write(&self, index: Option<&Index>, answer: Result<Answer, String>, reply: &mut Reply<'_>) {
        let (slots, digest) = (self.slots.runs().collect(), index.map(Index::digest));
        let part = Part { slots, random: self.random, digest, answer };
        reply.bulk(&postcard::to_vec(&(FORMAT, part)).expect("all lengths are known"));
    }
}

/// Merges the parts of all shards. `args` follow the index name. After an error, `reply` can hold
/// the beginning of a reply.
pub fn merge(
    parts: &[&[u8]],
    args: &[&[u8]],
    budget: &mut Budget,
    reply: &mut Reply<'_>,
) -> Result<Merged, Error> {
    budget.spend(parts.iter().map(|part| part.len() / 8).sum())?;
    let parts = parts.iter().map(|part| decode(part)).collect::<Result<Vec<_>, _>>()?;
    let &Part { digest, random, .. } = parts.first().ok_or(Error::InvalidPart)?;
    if !has_each_slot_once(&parts) || parts.iter().any(|part| part.digest != digest) {
        return Ok(Merged::Inconsistent);
    }
    let (mut contents, mut deletions) = (Vec::new(), Vec::new());
    let (mut definition, mut statistics) = (Vec::new(), Vec::new());
    for part in parts {
        match part.answer.map_err(Error::Invalid)? {
            Answer::Query(layers) => contents.extend(layers),
            Answer::Info(args, part) => {
                definition = args;
                statistics.push(*part);
            }
            Answer::Deletion(has_deleted) => deletions.push(has_deleted),
        }
    }
    // All answers are of one kind.
    if !contents.is_empty() {
        let seed = u128::from(random).to_le_bytes();
        let cursor = Content::merge(contents, (args, seed), budget, reply)?;
        Ok(cursor.map_or(Merged::Reply, |cursor| Merged::Cursor(cursor, random)))
    } else if let Some(total) = statistics.into_iter().reduce(Statistics::plus) {
        Index::new(Definition::from_args(&definition)?, [0; 16]).write_info(&total, reply);
        Ok(Merged::Reply)
    } else if deletions.contains(&false) {
        digest.map(Merged::MayDelete).ok_or(Error::InvalidPart)
    } else {
        Ok(Merged::Deleted)
    }
}

fn decode(bytes: &[u8]) -> Result<Part, Error> {
    let [FORMAT, encoded @ ..] = bytes else { return Err(Error::InvalidPart) };
    postcard::from_bytes(encoded).map_err(|_| Error::InvalidPart)
}

fn has_each_slot_once(parts: &[Part]) -> bool {
    let mut runs = Vec::from_iter(parts.iter().flat_map(|part| &part.slots));
    runs.sort_unstable();
    let follow = |next, &(first, last)| (usize::from(first) == next).then(|| usize::from(last) + 1);
    runs.into_iter().try_fold(0, follow) == Some(SLOTS)
}
