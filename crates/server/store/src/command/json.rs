//! JSON commands: looks up their keys, and lets the crate `json` work on the documents.

use super::cost::SMALL_BYTES;
use super::{Context, Cost, Data, Handler, Method, Request, reply_help};
use crate::events::Event;
use crate::table::{Edit, EntryRef};
use crate::value::{Large, NewEntryValue};
use json::{Document, Path, Read, Write};
use std::collections::BTreeMap;
use wire::command::CommandId as Id;

pub(super) const HANDLERS: &[(Id, Handler)] = &[
    (Id::JsonGet, |cx, request| read(Read::Get, cx, request)),
    (Id::JsonType, |cx, request| read(Read::Type, cx, request)),
    (Id::JsonStrlen, |cx, request| read(Read::StrLen, cx, request)),
    (Id::JsonArrlen, |cx, request| read(Read::ArrLen, cx, request)),
    (Id::JsonArrindex, |cx, request| read(Read::ArrIndex, cx, request)),
    (Id::JsonObjkeys, |cx, request| read(Read::ObjKeys, cx, request)),
    (Id::JsonObjlen, |cx, request| read(Read::ObjLen, cx, request)),
    (Id::JsonResp, |cx, request| read(Read::Resp, cx, request)),
    (Id::JsonDebugMemory, |cx, request| read(Read::DebugMemory, cx, request)),
    (Id::JsonDebugHelp, |cx, _| reply_help(&HELP, &mut cx.reply)),
    (Id::JsonMget, |cx, request| run(cx, |cx| mget(cx, request))),
    (Id::JsonMset, |cx, request| run(cx, |cx| mset(cx, request))),
    (Id::JsonSet, |cx, request| write(Write::Set, cx, request)),
    (Id::JsonMerge, |cx, request| write(Write::Merge, cx, request)),
    (Id::JsonDel, delete),
    (Id::JsonForget, delete),
    (Id::JsonClear, |cx, request| write(Write::Clear, cx, request)),
    (Id::JsonToggle, |cx, request| write(Write::Toggle, cx, request)),
    (Id::JsonNumincrby, |cx, request| write(Write::NumIncrBy, cx, request)),
    (Id::JsonNummultby, |cx, request| write(Write::NumMultBy, cx, request)),
    (Id::JsonNumpowby, |cx, request| write(Write::NumPowBy, cx, request)),
    (Id::JsonStrappend, |cx, request| write(Write::StrAppend, cx, request)),
    (Id::JsonArrappend, |cx, request| write(Write::ArrAppend, cx, request)),
    (Id::JsonArrinsert, |cx, request| write(Write::ArrInsert, cx, request)),
    (Id::JsonArrpop, |cx, request| write(Write::ArrPop, cx, request)),
    (Id::JsonArrtrim, |cx, request| write(Write::ArrTrim, cx, request)),
];

const HELP: [&str; 2] =
    ["MEMORY <key> [path] - reports memory usage", "HELP                - this message"];

/// A command visits this many bytes of a document in the time that others take for an element.
const BYTES_PER_ELEMENT: usize = 64;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("Existing key has wrong Redis type")]
    WrongType,
    #[error("ERR wrong number of arguments for 'json.mset' command")]
    IncompleteTriple,
    #[error(transparent)]
    Document(#[from] json::Error),
}

/// Replaces the beginning of a reply with the error at which the command has stopped.
fn run(cx: &mut Context<'_>, command: impl FnOnce(&mut Context<'_>) -> Result<(), Error>) {
    let start = cx.reply.position();
    if let Err(error) = command(cx) {
        cx.reply.rewind(start);
        cx.reply.error(&error.to_string());
    }
}

fn document_of(entry: Option<EntryRef<'_>>) -> Result<Option<&Document>, Error> {
    entry.map(|entry| entry.view().module().ok_or(Error::WrongType)).transpose()
}

fn read(command: Read, cx: &mut Context<'_>, request: &Request<'_>) {
    let key_index = if matches!(command, Read::DebugMemory) { 2 } else { 1 };
    run(cx, |cx| {
        let document = document_of(cx.data.read(request.hash, request.arg(key_index)))?;
        Ok(json::read(command, document, &request.args[key_index + 1..], &mut cx.reply)?)
    });
}

/// A key of another type counts as missing, as it does for MGET.
fn mget(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), Error> {
    let (keys, path) = keys_and_path(request);
    for key in keys {
        cx.data.read(cx.data.keyspace.hash(key), key);
    }
    let documents = Vec::from_iter(keys.iter().map(|key| cx.data.get(key)?.view().module()));
    Ok(json::mget(&documents, path, &mut cx.reply)?)
}

fn keys_and_path<'r>(request: &Request<'r>) -> (&'r [&'r [u8]], &'r [u8]) {
    let last = request.args.len() - 1;
    (&request.args[1..last], request.arg(last))
}

fn delete(cx: &mut Context<'_>, request: &Request<'_>) {
    let keeps_empty = cx.data.is_replicated() && cx.data.counters.primary_is_like_valkey;
    write(if keeps_empty { Write::DelKeepingEmpty } else { Write::Del }, cx, request);
}

fn write(command: Write, cx: &mut Context<'_>, request: &Request<'_>) {
    run(cx, |cx| {
        let (key, event) = (request.arg(1), event_of(&command));
        let mut edit = cx.data.edit(request.hash, key);
        let is_changed = change(&mut edit, |document| {
            json::write(command, document, &request.args[2..], &mut cx.reply)
        })?;
        let (is_new, exists) = (edit.has_added(), edit.entry().is_some());
        if !is_changed {
            return Ok(());
        } else if exists {
            cx.data.effects.verbatim(1);
        } else {
            // Redis and Valkey disagree on when a JSON.DEL deletes its key.
            cx.data.effects.command(1, &[b"DEL", key]);
        }
        cx.data.notify_write(event, key, is_new);
        Ok(())
    });
}

/// Lets `apply` create, change or delete the key's document, and returns whether it has done so.
fn change(
    edit: &mut Edit<'_, '_>,
    apply: impl FnOnce(&mut Option<Document>) -> Result<bool, json::Error>,
) -> Result<bool, Error> {
    if document_of(edit.entry())?.is_none() {
        let mut document = None;
        let is_changed = apply(&mut document)?;
        if let Some(document) = document {
            edit.put(new_value(document), None);
        }
        return Ok(is_changed);
    }
    let outcome = edit.change_large_unwatched(|large| {
        let stored = large.module_mut::<Document>()?;
        let mut document = Some(std::mem::take(stored));
        let result = apply(&mut document);
        let is_deleted = document.is_none();
        *stored = document.unwrap_or_default();
        Some((result, is_deleted))
    });
    let (result, is_deleted) = outcome.flatten().expect("the key has a document");
    let is_changed = result?;
    if is_deleted {
        edit.remove();
    } else if is_changed {
        edit.touch();
    }
    Ok(is_changed)
}

fn new_value(document: Document) -> NewEntryValue<'static> {
    NewEntryValue::Large(Large::Module(Box::new(document)))
}

/// Works on clones, so that an error in a later triple leaves all keys as they were.
fn mset(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), Error> {
    let (triples, []) = request.args[1..].as_chunks() else { return Err(Error::IncompleteTriple) };
    let mut changed: BTreeMap<&[u8], Option<Document>> = BTreeMap::new();
    for &[key, path, text] in triples {
        let (mut document, was_changed) = match changed.remove(key) {
            Some(document) => (document, true),
            None => (document_of(cx.data.peek(cx.data.keyspace.hash(key), key))?.cloned(), false),
        };
        if json::set(&mut document, path, text)? || was_changed {
            changed.insert(key, document);
        }
    }
    for &[key, ..] in triples {
        let Some(document) = changed.remove(key).flatten() else { continue };
        let mut edit = cx.data.edit(cx.data.keyspace.hash(key), key);
        edit.put_keeping_expiry(new_value(document));
        let is_new = edit.has_added();
        cx.data.effects.verbatim(1);
        cx.data.notify_write(Event::JSON_MSET, key, is_new);
    }
    cx.reply.ok();
    Ok(())
}

fn event_of(command: &Write) -> Event {
    match command {
        Write::Set => Event::JSON_SET,
        Write::Merge => Event::JSON_MERGE,
        Write::Del | Write::DelKeepingEmpty => Event::JSON_DEL,
        Write::Clear => Event::JSON_CLEAR,
        Write::Toggle => Event::JSON_TOGGLE,
        Write::NumIncrBy => Event::JSON_NUMINCRBY,
        Write::NumMultBy => Event::JSON_NUMMULTBY,
        Write::NumPowBy => Event::JSON_NUMPOWBY,
        Write::StrAppend => Event::JSON_STRAPPEND,
        Write::ArrAppend => Event::JSON_ARRAPPEND,
        Write::ArrInsert => Event::JSON_ARRINSERT,
        Write::ArrPop => Event::JSON_ARRPOP,
        Write::ArrTrim => Event::JSON_ARRTRIM,
    }
}

/// The document of a key, unless it is small.
fn large_document<'d>(data: &'d Data<'_>, key: &[u8]) -> Option<&'d Document> {
    let document = data.get(key)?.view().module::<Document>()?;
    (document.footprint() >= SMALL_BYTES).then_some(document)
}

fn cost_of_visiting(bytes: usize) -> Cost {
    Cost::of_unknown_result(bytes / BYTES_PER_ELEMENT)
}

/// The [estimator](super::Estimator) of a read of one key.
pub(super) fn read_cost(command: Read, data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let document = large_document(data, request.arg(1))?;
    Some(cost_of_visiting(json::read_cost(command, document, &request.args[2..])))
}

/// The estimator of JSON.MGET.
pub(super) fn mget_cost(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let (keys, path) = keys_and_path(request);
    let documents = keys.iter().filter_map(|key| large_document(data, key));
    let costs = documents.map(|document| json::read_cost(Read::Get, document, &[path]));
    Some(cost_of_visiting(costs.reduce(usize::saturating_add)?))
}

/// The estimator of a write. Only a path with several matches can visit the whole document.
pub(super) fn write_cost(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let text = request.args.get(2).filter(|text| !Path::is_surely_single(text))?;
    let document = large_document(data, request.arg(1))?;
    let path = Path::parse(text).ok()?;
    let cost = Cost { method: Method::FrozenWrite, ..cost_of_visiting(document.footprint()) };
    (!path.is_single()).then_some(cost)
}
