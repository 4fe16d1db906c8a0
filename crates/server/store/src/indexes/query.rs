//! Runs a query on the command thread if it is brief, and otherwise on another thread.

use super::IndexError;
use crate::frozen_read::{ReadResult, SplicedReply};
use crate::keyspace::Keyspace;
use search::cluster::Shard;
use search::{Budget, Cursor, Index, View};
use std::sync::Arc;
use wire::command::CommandId as Id;
use wire::reply::{Protocol, Reply};

/// The steps of [`Budget`] that take about a millisecond.
const MILLISECOND_STEPS: u64 = 50_000;
/// What a query may take while other clients wait, and as much again for updating its index.
pub(crate) const BRIEF_STEPS: u64 = MILLISECOND_STEPS;
/// The same in a transaction or script, which no other command can interrupt. It is the default
/// timeout of Redis.
pub(crate) const UNINTERRUPTED_STEPS: u64 = 500 * MILLISECOND_STEPS;
/// What a query may take on another thread.
pub(crate) const BACKGROUND_STEPS: u64 = 5000 * MILLISECOND_STEPS;

/// A request of FT.SEARCH, FT.AGGREGATE or FT.TAGVALS.
#[derive(Clone, Copy)]
pub(crate) struct QueryRequest<'a> {
    pub(crate) id: Id,
    pub(crate) args: &'a [&'a [u8]],
    /// Present if the reply is this shard's part.
    pub(crate) shard: Option<&'a Shard>,
}

/// Runs a query. It writes the reply, unless it fails or returns the
/// rows for a cursor.
pub(crate) fn run_query(
    view: View<'_>,
    QueryRequest { id, args, shard }: QueryRequest<'_>,
    mut budget: Budget,
    reply: &mut Reply<'_>,
) -> Result<Option<Cursor>, search::Error> {
    let (start, budget) = (reply.position(), &mut budget);
    let result = match shard {
        Some(shard) => shard.query(view, (id, &args[2..]), budget, reply).map(|()| None),
        None => view.query((id, &args[2..]), budget, reply),
    };
    result.inspect_err(|_| reply.rewind(start))
}

/// What a postponed request waits for.
pub struct IndexWait {
    /// The name of the index that has to be current.
    pub index: Vec<u8>,
    /// No long query may be running on that index either, and it must have no overlay.
    pub is_exclusive: bool,
}

/// A query with its index, which does not change until the query is dropped.
pub(crate) struct FrozenQuery {
    index: Arc<Index>,
    id: Id,
    args: Vec<Vec<u8>>,
    shard: Option<Shard>,
    budget: Budget,
    protocol: Protocol,
}

/// The result of a query with a cursor.
pub struct Rows {
    index: Vec<u8>,
    cursor: Cursor,
    protocol: Protocol,
}

impl FrozenQuery {
    pub(crate) fn new(
        index: &Arc<Index>,
        QueryRequest { id, args, shard }: QueryRequest<'_>,
        budget: Budget,
        protocol: Protocol,
    ) -> Self {
        let args = args.iter().map(|arg| arg.to_vec()).collect();
        FrozenQuery { index: Arc::clone(index), id, args, shard: shard.cloned(), budget, protocol }
    }

    pub(crate) fn run(self) -> ReadResult {
        let FrozenQuery { index, id, args, shard, budget, protocol } = self;
        let (args, mut bytes) = (Vec::from_iter(args.iter().map(Vec::as_slice)), Vec::new());
        let mut reply = Reply::new(&mut bytes, protocol);
        let request = QueryRequest { id, args: &args, shard: shard.as_ref() };
        match run_query(View { index: &index, overlay: None }, request, budget, &mut reply) {
            Ok(Some(cursor)) => {
                let index = index.definition().name().into();
                return ReadResult::Rows(Box::new(Rows { index, cursor, protocol }));
            }
            Ok(None) => {}
            Err(error) => reply.error(&IndexError::from(error).to_string()),
        }
        ReadResult::Reply(SplicedReply::of(bytes, Vec::new()))
    }
}

impl Rows {
    /// Opens the cursor, and returns the reply with its first rows.
    pub(crate) fn open(self, keyspace: &mut Keyspace, now: u64) -> SplicedReply {
        let Rows { index, cursor, protocol } = self;
        let mut bytes = Vec::new();
        let mut reply = Reply::new(&mut bytes, protocol);
        if let Err(error) = keyspace.open_cursor(&index, cursor, now, &mut reply) {
            reply.error(&error.to_string());
        }
        SplicedReply::of(bytes, Vec::new())
    }
}
