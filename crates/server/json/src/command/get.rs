//! JSON.GET and JSON.MGET, which reply with JSON text.

use std::collections::BTreeSet;

use wire::reply::Reply;

use super::{ROOT, check_format, no_path, reply_size};
use crate::limits::{BASE_STEPS, MAX_DEPTH, MAX_SIZE};
use crate::path::{Budget, Matches};
use crate::text::{self, Layout, Writer};
use crate::{Document, Error, Node, Path};

/// The arguments of JSON.GET.
struct Request<'a> {
    layout: Layout<'a>,
    /// At least one.
    paths: Matches<&'a [u8]>,
}

impl<'a> Request<'a> {
    fn parse(args: &[&'a [u8]]) -> Result<Self, Error> {
        let mut request = Request { layout: Layout::default(), paths: Matches::new() };
        let mut args = args.iter().copied();
        while let Some(arg) = args.next() {
            let is = |option: &[u8]| arg.eq_ignore_ascii_case(option);
            let mut value = || args.next().ok_or(Error::Arity("json.get"));
            if is(b"INDENT") {
                request.layout.indent = value()?;
            } else if is(b"NEWLINE") {
                request.layout.newline = value()?;
            } else if is(b"SPACE") {
                request.layout.space = value()?;
            } else if is(b"FORMAT") {
                check_format(value()?)?;
            } else if !is(b"NOESCAPE") {
                // NOESCAPE asks for text outside ASCII to be left as it is, which it always is.
                request.paths.push(arg);
            }
        }
        if request.paths.is_empty() {
            request.paths.push(ROOT);
        }
        Ok(request)
    }
}

pub(super) fn get(
    document: Option<&Document>,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    let request = Request::parse(args)?;
    let Some(document) = document else {
        reply.null();
        return Ok(());
    };
    let mut writer = Writer::new(request.layout);
    if let [text] = request.paths[..] {
        let path = Path::parse(text)?;
        let nodes = path.nodes(document, &mut Budget::new(document))?;
        if path.is_legacy() && nodes.is_empty() {
            return Err(no_path(text));
        }
        write_matches(&nodes, path.is_legacy(), &mut writer)?;
    } else {
        write_paths(document, &request.paths, &mut writer)?;
    }
    reply.bulk(&writer.out);
    Ok(())
}

/// Writes an object with a member for each path. One `$` path gives all of them its reply.
fn write_paths(document: &Document, texts: &[&[u8]], writer: &mut Writer<'_>) -> Result<(), Error> {
    let all_legacy = texts.iter().all(|text| Path::is_legacy_text(text));
    let mut budget = Budget::new(document);
    let mut seen = BTreeSet::new();
    let mut size = 0;
    writer.open(b'{');
    for &text in texts.iter().filter(|&&text| seen.insert(text)) {
        let nodes = Path::parse(text)?.nodes(document, &mut budget)?;
        if all_legacy && nodes.is_empty() {
            return Err(no_path(text));
        }
        size += reply_size(if all_legacy { &nodes[..1] } else { &nodes })?;
        if size > MAX_SIZE {
            return Err(Error::ReplyTooLarge);
        }
        writer.name(text)?;
        write_matches(&nodes, all_legacy, writer)?;
    }
    writer.close(b'}')
}

/// A legacy path must have a match.
fn write_matches(nodes: &[Node<'_>], legacy: bool, writer: &mut Writer<'_>) -> Result<(), Error> {
    let nodes = if legacy { &nodes[..1] } else { nodes };
    writer.out.reserve(text::estimate_len(reply_size(nodes)?));
    if legacy { writer.value(nodes[0]) } else { writer.array(nodes.iter().copied()) }
}

pub(super) fn mget(
    documents: &[Option<&Document>],
    path: &[u8],
    reply: &mut Reply<'_>,
) -> Result<(), Error> {
    let path = Path::parse(path)?;
    let mut writer = Writer::new(Layout::default());
    let mut size = 0;
    reply.array(documents.len());
    for document in documents {
        let nodes = match document {
            Some(document) => Some(path.nodes(document, &mut Budget::new(document))?),
            None => None,
        };
        let Some(nodes) = nodes.filter(|nodes| !(path.is_legacy() && nodes.is_empty())) else {
            reply.null();
            continue;
        };
        size += reply_size(if path.is_legacy() { &nodes[..1] } else { &nodes })?;
        if size > MAX_SIZE {
            return Err(Error::ReplyTooLarge);
        }
        writer.out.clear();
        write_matches(&nodes, path.is_legacy(), &mut writer)?;
        reply.bulk(&writer.out);
    }
    Ok(())
}

pub(super) fn cost(document: &Document, args: &[&[u8]]) -> usize {
    let Ok(request) = Request::parse(args) else { return 0 };
    let mut size = 0;
    for text in request.paths {
        // Further paths could only confirm that the read is long, and parsing them takes time.
        if size >= BASE_STEPS {
            return MAX_SIZE;
        }
        size += text.len() + Path::cost_of_text(text, document);
    }
    // Each value can get a line of its own, with the indentation of the deepest level.
    let layout = request.layout;
    size.saturating_mul(1 + layout.len() + layout.indent.len() * size.min(MAX_DEPTH)).min(MAX_SIZE)
}
