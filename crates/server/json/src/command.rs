//! The `JSON.*` commands. The caller has looked up the key and checked its type.
//!
//! With a `$` path, a command replies with an array that has an entry for each match. With a legacy
//! path it replies with one value: a read uses the first match, and a write changes all matches and
//! reports the last.

mod arrays;
mod get;
mod inspect;
mod plan;
mod replace;
mod scalars;

use wire::reply::Reply;

use crate::limits::MAX_SIZE;
use crate::number::Arithmetic;
use crate::{Document, Error, Node, Path};

/// A command that reads one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// JSON.GET.
    Get,
    /// JSON.TYPE.
    Type,
    /// JSON.STRLEN.
    StrLen,
    /// JSON.ARRLEN.
    ArrLen,
    /// JSON.ARRINDEX.
    ArrIndex,
    /// JSON.OBJKEYS.
    ObjKeys,
    /// JSON.OBJLEN.
    ObjLen,
    /// JSON.RESP.
    Resp,
    /// JSON.DEBUG MEMORY.
    DebugMemory,
}

/// A command that changes one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write {
    /// JSON.SET.
    Set,
    /// JSON.MERGE.
    Merge,
    /// JSON.DEL and JSON.FORGET.
    Del,
    /// The same as Valkey runs them: a document that they leave empty is kept.
    DelKeepingEmpty,
    /// JSON.CLEAR.
    Clear,
    /// JSON.TOGGLE.
    Toggle,
    /// JSON.NUMINCRBY.
    NumIncrBy,
    /// JSON.NUMMULTBY.
    NumMultBy,
    /// JSON.NUMPOWBY.
    NumPowBy,
    /// JSON.STRAPPEND.
    StrAppend,
    /// JSON.ARRAPPEND.
    ArrAppend,
    /// JSON.ARRINSERT.
    ArrInsert,
    /// JSON.ARRPOP.
    ArrPop,
    /// JSON.ARRTRIM.
    ArrTrim,
}

/// The path of a command that names none.
const ROOT: &[u8] = b".";

/// Runs a read. `args` are the arguments after the key. After an error, the caller must discard
/// what was added to `reply`.
pub fn read(
    command: Read,
    document: Option<&Document>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    let path = |name| optional_path(args, name);
    match command {
        Read::Get => get::get(document, args, reply),
        Read::Type => inspect::type_name(document, path("json.type")?, reply),
        Read::StrLen => inspect::string_len(document, path("json.strlen")?, reply),
        Read::ArrLen => inspect::array_len(document, path("json.arrlen")?, reply),
        Read::ArrIndex => inspect::array_index(document, args, reply),
        Read::ObjKeys => inspect::object_keys(document, path("json.objkeys")?, reply),
        Read::ObjLen => inspect::object_len(document, path("json.objlen")?, reply),
        Read::Resp => inspect::resp(document, path("json.resp")?, reply),
        Read::DebugMemory => inspect::memory(document, path("json.debug")?, reply),
    }
}

/// Runs JSON.MGET. A key that is missing or has another type is `None`.
pub fn mget(
    documents: &[Option<&Document>],
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    get::mget(documents, path, reply)
}

/// Returns an upper estimate of the bytes that [`read`] visits. The time that this takes depends on
/// the arguments, not on the document's size.
pub fn read_cost(command: Read, document: &Document, args: &[&[u8]]) -> usize {
    if command == Read::Get {
        return get::cost(document, args);
    }
    let Ok(path) = Path::parse(args.first().unwrap_or(&ROOT)) else { return 0 };
    let reads_content = matches!(command, Read::ArrIndex | Read::ObjKeys | Read::Resp);
    if reads_content || !path.is_single() { path.cost(document) } else { 0 }
}

/// Runs a write, and returns whether it changed anything. `args` are the arguments after the key.
/// `document` is `None` for a missing key, and is left `None` if the key is to be deleted.
///
/// After an error the document is unchanged, and the caller must discard what was added to `reply`.
pub fn write(
    command: Write,
    document: &mut Option<Document>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, Error> {
    match (command, document) {
        (Write::Set, document) => replace::set(document, args, reply),
        (Write::Merge, document) => replace::merge(document, args, reply),
        (Write::Del, document) => replace::delete(document, args, false, reply),
        (Write::DelKeepingEmpty, document) => replace::delete(document, args, true, reply),
        (_, None) => Err(Error::NoKey),
        (Write::Clear, Some(document)) => replace::clear(document, args, reply),
        (Write::Toggle, Some(document)) => scalars::toggle(document, args, reply),
        (Write::NumIncrBy, Some(document)) => {
            scalars::calculate(Arithmetic::Add, document, args, reply)
        }
        (Write::NumMultBy, Some(document)) => {
            scalars::calculate(Arithmetic::Multiply, document, args, reply)
        }
        (Write::NumPowBy, Some(document)) => {
            scalars::calculate(Arithmetic::Power, document, args, reply)
        }
        (Write::StrAppend, Some(document)) => scalars::append(document, args, reply),
        (Write::ArrAppend, Some(document)) => arrays::append(document, args, reply),
        (Write::ArrInsert, Some(document)) => arrays::insert(document, args, reply),
        (Write::ArrPop, Some(document)) => arrays::pop(document, args, reply),
        (Write::ArrTrim, Some(document)) => arrays::trim(document, args, reply),
    }
}

/// Applies one triple of JSON.MSET. Returns false if the path does not exist and cannot be created.
pub fn set(document: &mut Option<Document>, path: &[u8], text: &[u8]) -> Result<bool, Error> {
    replace::set_one(document, path, text)
}

fn optional_path<'a>(args: &[&'a [u8]], command: &'static str) -> Result<&'a [u8], Error> {
    match args {
        [] => Ok(ROOT),
        [path] => Ok(path),
        _ => Err(Error::Arity(command)),
    }
}

fn parse_integer(text: &[u8]) -> Result<i64, Error> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(Error::NotInteger)
}

/// Checks the argument of FORMAT. Redis's other formats are not documented.
fn check_format(format: &[u8]) -> Result<(), Error> {
    if format.eq_ignore_ascii_case(b"STRING") { Ok(()) } else { Err(Error::UnsupportedFormat) }
}

/// Returns the combined size of values, if a reply may hold them. One value always fits, so that a
/// document that was loaded with a larger size can be read.
fn reply_size(nodes: &[Node<'_>]) -> Result<usize, Error> {
    let size = nodes.iter().map(|node| node.size()).sum();
    if nodes.len() > 1 && size > MAX_SIZE { Err(Error::ReplyTooLarge) } else { Ok(size) }
}

/// Redis quotes the path in the `$` syntax.
fn no_path(path: &[u8]) -> Error {
    let prefix = if path.starts_with(b".") { "$" } else { "$." };
    Error::NoPath(format!("{prefix}{}", String::from_utf8_lossy(path)))
}

fn no_suitable_path(path: &[u8], problem: &'static str) -> Error {
    Error::NoSuitablePath { path: String::from_utf8_lossy(path).into_owned(), problem }
}
