//! The reads that reply with a type, a length, a position or a RESP value for each match.

use wire::reply::{Protocol, Reply};

use super::{no_path, parse_integer, reply_size};
use crate::node::Kind;
use crate::path::{Budget, Matches, clamp_index};
use crate::value::Value;
use crate::{Document, Error, Node, Path, View, parse};

/// The matches of a path. A legacy path keeps only the first.
struct Selection<'a> {
    text: &'a [u8],
    is_legacy: bool,
    /// `None` if the key is missing.
    nodes: Option<Matches<Node<'a>>>,
}

/// The reply to a legacy path without a match, which differs between Redis's commands.
#[derive(Clone, Copy)]
enum NoMatch {
    Null,
    Error,
}

impl<'a> Selection<'a> {
    fn new(document: Option<&'a Document>, text: &'a [u8]) -> Result<Self, Error> {
        let path = Path::parse(text)?;
        let mut nodes = match document {
            Some(document) => Some(path.nodes(document, &mut Budget::new(document))?),
            None => None,
        };
        if let Some(nodes) = &mut nodes
            && path.is_legacy()
        {
            nodes.truncate(1);
        }
        Ok(Selection { text, is_legacy: path.is_legacy(), nodes })
    }

    /// Refuses matches that are too large to be read in full.
    fn limit_size(self) -> Result<Self, Error> {
        reply_size(self.nodes.as_deref().unwrap_or_default())?;
        Ok(self)
    }

    /// Replies for each match. If `expected` names a type, a match of another gets a null, or an
    /// error with a legacy path.
    fn reply(
        self,
        expected: Option<&'static str>,
        no_match: NoMatch,
        reply: &mut Reply<'_>,
        write: impl Fn(Node<'_>, &mut Reply<'_>),
    ) -> Result<(), Error> {
        match (&self.nodes.as_deref(), self.is_legacy, no_match) {
            (None, false, _) => return Err(Error::NoKey),
            (Some([]), true, NoMatch::Error) => return Err(no_path(self.text)),
            (None, true, _) | (Some([]), true, NoMatch::Null) => reply.null(),
            (Some(nodes), false, _) => reply.array(nodes.len()),
            (Some(_), true, _) => {}
        }
        for node in self.nodes.into_iter().flatten() {
            let found = node.type_name();
            match expected.filter(|&expected| expected != found) {
                None => write(node, reply),
                Some(expected) if self.is_legacy => {
                    return Err(Error::WrongType { expected, found });
                }
                Some(_) => reply.null(),
            }
        }
        Ok(())
    }
}

pub(super) fn type_name(
    document: Option<&Document>,
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    if reply.protocol() == Protocol::Resp3 {
        reply.array(1);
    }
    if document.is_none() {
        reply.null();
        return Ok(());
    }
    Selection::new(document, path)?.reply(None, NoMatch::Null, reply, |node, reply| {
        reply.bulk(node.type_name().as_bytes());
    })
}

pub(super) fn string_len(
    document: Option<&Document>,
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    Selection::new(document, path)?.reply(Some("string"), NoMatch::Error, reply, |node, reply| {
        reply.integer(node.string().unwrap_or_default().len() as i64);
    })
}

pub(super) fn array_len(
    document: Option<&Document>,
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    Selection::new(document, path)?.reply(Some("array"), NoMatch::Error, reply, write_child_count)
}

pub(super) fn object_len(
    document: Option<&Document>,
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    Selection::new(document, path)?.reply(Some("object"), NoMatch::Null, reply, write_child_count)
}

fn write_child_count(node: Node<'_>, reply: &mut Reply<'_>) {
    reply.integer(node.child_count() as i64);
}

pub(super) fn object_keys(
    document: Option<&Document>,
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    let selection = Selection::new(document, path)?.limit_size()?;
    selection.reply(Some("object"), NoMatch::Null, reply, |object, reply| {
        reply.array(object.child_count());
        for name in object.items().step_by(2).filter_map(Node::string) {
            reply.bulk(name);
        }
    })
}

pub(super) fn array_index(
    document: Option<&Document>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    let (path, wanted, start, stop) = match *args {
        [path, wanted] => (path, wanted, 0, 0),
        [path, wanted, start] => (path, wanted, parse_integer(start)?, 0),
        [path, wanted, start, stop] => (path, wanted, parse_integer(start)?, parse_integer(stop)?),
        _ => return Err(Error::Arity("json.arrindex")),
    };
    let wanted = parse::argument(wanted)?.value;
    let selection = Selection::new(Some(document.ok_or(Error::NoKey)?), path)?.limit_size()?;
    selection.reply(Some("array"), NoMatch::Error, reply, |array, reply| {
        let len = array.child_count();
        let start = clamp_index(start, len).min(len.saturating_sub(1));
        let stop = if stop == 0 { len } else { clamp_index(stop, len) };
        let mut candidates = array.children().enumerate().take(stop).skip(start);
        let found = candidates.find(|(_, element)| element.equals(wanted.node()));
        reply.integer(found.map_or(-1, |(position, _)| position as i64));
    })
}

pub(super) fn resp(
    document: Option<&Document>,
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    if document.is_none() {
        reply.null();
        return Ok(());
    }
    Selection::new(document, path)?.limit_size()?.reply(None, NoMatch::Error, reply, write_resp)
}

fn write_resp(node: Node<'_>, reply: &mut Reply<'_>) {
    match node.view() {
        View::Null => reply.null(),
        View::Bool(value) => reply.simple(if value { "true" } else { "false" }),
        View::Integer(value) => reply.integer(value),
        View::Float(value) => reply.double(value),
        View::String(text) => reply.bulk(text.as_bytes()),
        View::Array(_) | View::Object(_) => {
            let (bracket, items_per_child) =
                if node.kind() == Kind::Array { ("[", 1) } else { ("{", 2) };
            reply.array(1 + items_per_child * node.child_count());
            reply.simple(bracket);
            for item in node.items() {
                write_resp(item, reply);
            }
        }
    }
}

pub(super) fn memory(
    document: Option<&Document>,
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    let selection = Selection::new(document, path)?;
    match document {
        None if selection.is_legacy => reply.integer(0),
        None => reply.array(0),
        Some(_) => selection.reply(None, NoMatch::Error, reply, |node, reply| {
            reply.integer((size_of::<Value>() + node.footprint()) as i64);
        })?,
    }
    Ok(())
}
