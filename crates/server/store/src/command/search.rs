//! FT commands: the definitions of indexes, queries and cursors.

use super::{Context, Data, Handler, Request};
use crate::frozen_read::FrozenRead;
use crate::indexes::{
    BACKGROUND_STEPS, BRIEF_STEPS, FrozenQuery, INDEXED_DB, IndexError, IndexWait, LiveIndex,
    QueryRequest, UNINTERRUPTED_STEPS, index_name, run_query,
};
use crate::keyspace::{DbSlot, Keyspace};
use search::cluster::Shard;
use search::{Budget, CursorRequest, Index};
use std::sync::Arc;
use wire::command::CommandId as Id;
use wire::command::search::deletes_documents;
use wire::number::parse_u64;
use wire::slot::slot;

pub(super) const HANDLERS: &[(Id, Handler)] = &[
    (Id::FtCreate, |cx, request| run(Id::FtCreate, cx, request)),
    (Id::FtCreateifnx, |cx, request| run(Id::FtCreateifnx, cx, request)),
    (Id::FtAlter, |cx, request| run(Id::FtAlter, cx, request)),
    (Id::FtAlterifnx, |cx, request| run(Id::FtAlterifnx, cx, request)),
    (Id::FtDropindex, |cx, request| run(Id::FtDropindex, cx, request)),
    (Id::FtDropindexifx, |cx, request| run(Id::FtDropindexifx, cx, request)),
    (Id::FtAliasadd, |cx, request| run(Id::FtAliasadd, cx, request)),
    (Id::FtAliasaddifnx, |cx, request| run(Id::FtAliasaddifnx, cx, request)),
    (Id::FtAliasupdate, |cx, request| run(Id::FtAliasupdate, cx, request)),
    (Id::FtAliasdel, |cx, request| run(Id::FtAliasdel, cx, request)),
    (Id::FtAliasdelifx, |cx, request| run(Id::FtAliasdelifx, cx, request)),
    (Id::FtList, |cx, request| run(Id::FtList, cx, request)),
    (Id::FtInfo, |cx, request| run(Id::FtInfo, cx, request)),
    (Id::FtSearch, |cx, request| run(Id::FtSearch, cx, request)),
    (Id::FtAggregate, |cx, request| run(Id::FtAggregate, cx, request)),
    (Id::FtTagvals, |cx, request| run(Id::FtTagvals, cx, request)),
    (Id::FtCursorRead, |cx, request| run(Id::FtCursorRead, cx, request)),
    (Id::FtCursorDel, |cx, request| run(Id::FtCursorDel, cx, request)),
];

fn run(id: Id, cx: &mut Context<'_>, request: &Request<'_>) {
    let args = request.args;
    let result = check_access(id, &cx.data, args).and_then(|()| match id {
        Id::FtList => {
            list(cx);
            Ok(())
        }
        Id::FtInfo => info(cx, args[1]),
        Id::FtSearch | Id::FtAggregate | Id::FtTagvals => {
            require_current(&mut cx.data, args[1])?;
            query(id, cx, args, UNINTERRUPTED_STEPS)
        }
        Id::FtCursorRead | Id::FtCursorDel => cursor(id, cx, args),
        Id::FtDropindex | Id::FtDropindexifx => drop_index(id, cx, args),
        _ => define(id, cx, args),
    });
    if let Err(error) = result {
        fail(cx, &error);
    }
}

fn fail(cx: &mut Context<'_>, error: &IndexError) {
    let is_unknown = matches!(
        error,
        IndexError::Unknown | IndexError::UnknownToDrop | IndexError::UnknownToQuery(_)
    );
    match shard(&mut cx.data).filter(|_| is_unknown) {
        Some(shard) => shard.unknown_index(error.to_string(), &mut cx.reply),
        None => cx.reply.error(&error.to_string()),
    }
}

/// This shard, if the reply is its part.
fn shard(data: &mut Data<'_>) -> Option<Shard> {
    let slots = data.counters.searched_slots.clone().filter(|_| !data.is_replicated())?;
    Some(Shard { slots, random: data.keyspace.random.number() })
}

/// Checks the database and the user.
fn check_access(id: Id, data: &Data<'_>, args: &[&[u8]]) -> Result<(), IndexError> {
    if data.is_replicated() || id == Id::FtList {
        Ok(())
    } else if data.db_slot.db() != INDEXED_DB && matches!(id, Id::FtCreate | Id::FtCreateifnx) {
        Err(IndexError::OtherDatabase)
    } else if data.db_slot.db() != INDEXED_DB {
        Err(IndexError::UnknownToQuery(index_name(id, args).unwrap_or_default().into()))
    } else if data.counters.denies_patterns {
        Err(IndexError::Denied)
    } else {
        Ok(())
    }
}

fn define(id: Id, cx: &mut Context<'_>, args: &[&[u8]]) -> Result<(), IndexError> {
    match cx.data.keyspace.index_definitions.apply(id, args) {
        Ok(Some(name)) => cx.data.effects.command(1, &[&[name.as_bytes()], &args[1..]].concat()),
        Ok(None) => {}
        // A replica of Redis or Valkey reads their definitions apart from the replication stream.
        Err(
            IndexError::Unknown
            | IndexError::UnknownForAlias
            | IndexError::UnknownToDrop
            | IndexError::Exists,
        ) if cx.data.is_replicated() => {}
        Err(error) => return Err(error),
    }
    cx.reply.ok();
    Ok(())
}

fn drop_index(id: Id, cx: &mut Context<'_>, args: &[&[u8]]) -> Result<(), IndexError> {
    if let Some(shard) = shard(&mut cx.data) {
        return delete_in_shard(&shard, cx, args);
    }
    let (name, data) = (args[1], &mut cx.data);
    // A primary replicates the deletion of each key, so its options do not matter.
    let has_option = args.len() > 2 && !data.is_replicated();
    if has_option && !(deletes_documents(id, args) && args.len() == 3) {
        return Err(IndexError::Syntax);
    }
    if has_option && let Some(index) = current_index(data, name)? {
        for key in index.keys() {
            data.delete(data.keyspace.hash(key), key);
        }
    }
    define(id, cx, &args[..2])
}

/// `FT.DROPINDEX index DD [digest]` from a cluster's proxy, which drops the index afterwards. This
/// shard's definition may be outdated, so it deletes only if all shards have reported its digest.
fn delete_in_shard(shard: &Shard, cx: &mut Context<'_>, args: &[&[u8]]) -> Result<(), IndexError> {
    let digest = match args[3..] {
        [] => None,
        [digest] => Some(parse_u64(digest).ok_or(IndexError::Syntax)?),
        _ => return Err(IndexError::Syntax),
    };
    let data = &mut cx.data;
    let index = current_index(data, args[1])?.ok_or(IndexError::UnknownToDrop)?;
    let is_confirmed = digest == Some(index.digest());
    if is_confirmed {
        for key in index.keys().filter(|key| shard.slots.contains(slot(key))) {
            data.db_slot = DbSlot::new(INDEXED_DB, slot(key));
            data.delete(data.keyspace.hash(key), key);
        }
    }
    shard.deletion(&index, is_confirmed, &mut cx.reply);
    Ok(())
}

/// Returns `None` if there is no such index.
fn current_index(data: &mut Data<'_>, name: &[u8]) -> Result<Option<Arc<Index>>, IndexError> {
    if data.keyspace.index_definitions.resolve(name).is_some() {
        require_current(data, name)?;
    }
    let whole = |live: &mut LiveIndex, _: &Keyspace| match live.view().overlay {
        None => Ok(Arc::clone(live.index())),
        Some(_) => Err(IndexError::NotCurrent),
    };
    data.keyspace.with_index(name, whole).transpose()
}

fn list(cx: &mut Context<'_>) {
    let definitions = cx.data.keyspace.index_definitions.iter();
    let count = if cx.data.db_slot.db() == INDEXED_DB { definitions.len() } else { 0 };
    cx.reply.set(count);
    for definition in definitions.take(count) {
        cx.reply.bulk(definition.name());
    }
}

fn info(cx: &mut Context<'_>, name: &[u8]) -> Result<(), IndexError> {
    catch_up(&mut cx.data, name, BRIEF_STEPS);
    let shard = shard(&mut cx.data);
    let describe = |live: &mut LiveIndex, keyspace: &Keyspace| match shard {
        Some(shard) => shard.info(live.view(), live.progress(keyspace), &mut cx.reply),
        None => live.view().info(live.progress(keyspace), &mut cx.reply),
    };
    cx.data.keyspace.with_index(name, describe).ok_or(IndexError::Unknown)
}

fn cursor(id: Id, cx: &mut Context<'_>, args: &[&[u8]]) -> Result<(), IndexError> {
    let (request, now) = (CursorRequest::parse(&args[3..])?, cx.data.now);
    let action = |live: &mut LiveIndex, _: &Keyspace| match id {
        Id::FtCursorRead => live.cursors.read(request, now, &mut cx.reply),
        _ => live.cursors.close(request.id, now, &mut cx.reply),
    };
    let result = cx.data.keyspace.with_index(args[2], action);
    Ok(result.ok_or(search::Error::UnknownCursor(request.id))??)
}

/// Returns whether the index is current, or `None` if there is no such index.
fn catch_up(data: &mut Data<'_>, name: &[u8], mut steps: u64) -> Option<bool> {
    let now = data.now;
    data.keyspace.with_index(name, |live, keyspace| live.catch_up(keyspace, now, &mut steps))
}

/// A partial index must never give a result.
fn require_current(data: &mut Data<'_>, name: &[u8]) -> Result<(), IndexError> {
    match catch_up(data, name, UNINTERRUPTED_STEPS) {
        Some(true) => Ok(()),
        Some(false)
            if data.keyspace.with_index(name, |live, _| live.is_stopped()) == Some(true) =>
        {
            Err(IndexError::BuildStopped)
        }
        Some(false) => Err(IndexError::NotCurrent),
        None => Err(IndexError::UnknownToQuery(name.into())),
    }
}

fn budget(data: &Data<'_>, steps: u64) -> Budget {
    Budget::new(steps).with_max_bytes(data.counters.max_query_bytes.unwrap_or(usize::MAX))
}

/// Queries an index that is current.
fn query(id: Id, cx: &mut Context<'_>, args: &[&[u8]], steps: u64) -> Result<(), IndexError> {
    let (budget, shard) = (budget(&cx.data, steps), shard(&mut cx.data));
    let request = QueryRequest { id, args, shard: shard.as_ref() };
    let (name, keyspace, reply) = (args[1], &mut *cx.data.keyspace, &mut cx.reply);
    let result =
        keyspace.with_index(name, |live, _| run_query(live.view(), request, budget, reply));
    match result.ok_or_else(|| IndexError::UnknownToQuery(name.into()))?? {
        Some(cursor) => keyspace.open_cursor(name, cursor, cx.data.now, reply),
        None => Ok(()),
    }
}

/// What has become of a request that needs a current index, and whose reply can be deferred.
pub enum Attempt {
    /// Its handler can run at once.
    Ready,
    /// Its reply has been written.
    Answered,
    /// It has to be attempted again.
    Waits(IndexWait),
    /// It has to run on another thread.
    Long(FrozenRead),
}

/// Whether a request needs a current index.
fn needs_index(id: Id, args: &[&[u8]]) -> bool {
    matches!(id, Id::FtSearch | Id::FtAggregate | Id::FtTagvals) || deletes_documents(id, args)
}

/// Updates a request's index briefly, and returns what the request still has to wait for.
pub fn index_wait(data: &mut Data<'_>, id: Id, args: &[&[u8]]) -> Option<IndexWait> {
    if !needs_index(id, args) || check_access(id, data, args).is_err() {
        return None;
    }
    catch_up(data, args[1], BRIEF_STEPS)?;
    let wait = IndexWait { index: args[1].into(), is_exclusive: deletes_documents(id, args) };
    (!data.keyspace.is_index_ready(&wait)).then_some(wait)
}

/// Runs an FT command as far as it delays other clients only briefly. Without `may_be_long`, a long
/// query has to wait for its turn.
pub fn attempt(id: Id, cx: &mut Context<'_>, args: &[&[u8]], may_be_long: bool) -> Attempt {
    if let Some(wait) = index_wait(&mut cx.data, id, args) {
        return Attempt::Waits(wait);
    }
    let is_query = needs_index(id, args) && !deletes_documents(id, args);
    if !is_query || check_access(id, &cx.data, args).is_err() {
        return Attempt::Ready;
    }
    match require_current(&mut cx.data, args[1]).and_then(|()| query(id, cx, args, BRIEF_STEPS)) {
        Ok(()) => {}
        Err(IndexError::Search(search::Error::OutOfSteps)) => {
            return freeze(id, cx, args, may_be_long);
        }
        Err(error) => fail(cx, &error),
    }
    Attempt::Answered
}

/// An index has one long query at a time, so that it can take its changes between them.
fn freeze(id: Id, cx: &mut Context<'_>, args: &[&[u8]], may_be_long: bool) -> Attempt {
    let (budget, protocol) = (budget(&cx.data, BACKGROUND_STEPS), cx.reply.protocol());
    let shard = shard(&mut cx.data);
    let request = QueryRequest { id, args, shard: shard.as_ref() };
    let frozen = cx.data.keyspace.with_index(args[1], |live, _| {
        let is_free = may_be_long && live.is_free();
        is_free.then(|| FrozenQuery::new(live.index(), request, budget, protocol))
    });
    match frozen.flatten() {
        Some(query) => Attempt::Long(FrozenRead::of_query(query)),
        None => Attempt::Waits(IndexWait { index: args[1].into(), is_exclusive: true }),
    }
}
