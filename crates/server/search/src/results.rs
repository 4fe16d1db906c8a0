//! The parts that the replies of FT.SEARCH and FT.AGGREGATE have in common.

use wire::reply::{Protocol, Reply};

use crate::source::{Form, json_text};
use crate::value::Value;
use crate::{Budget, Document, Error, Index};

/// Begins the reply. In RESP2 each of the `count` results has `parts` elements.
pub(crate) fn begin(total: usize, count: usize, parts: usize, reply: &mut Reply<'_>) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(1 + count * parts);
        reply.integer(total as i64);
        return;
    }
    reply.map(5);
    reply.simple("attributes");
    reply.array(0);
    reply.simple("format");
    reply.simple("STRING");
    reply.simple("results");
    reply.array(count);
}

/// Ends the reply after its results.
pub(crate) fn end(total: usize, reply: &mut Reply<'_>) {
    if reply.protocol() == Protocol::Resp3 {
        reply.simple("total_results");
        reply.integer(total as i64);
        reply.simple("warning");
        reply.array(0);
    }
}

/// Begins a result with `parts` parts.
pub(crate) fn begin_result(parts: usize, reply: &mut Reply<'_>) {
    if reply.protocol() == Protocol::Resp3 {
        reply.map(parts + 1);
    }
}

/// Names the next part of a result.
pub(crate) fn label(name: &str, reply: &mut Reply<'_>) {
    if reply.protocol() == Protocol::Resp3 {
        reply.simple(name);
    }
}

/// Ends a result.
pub(crate) fn end_result(reply: &mut Reply<'_>) {
    if reply.protocol() == Protocol::Resp3 {
        reply.simple("values");
        reply.array(0);
    }
}

/// Calls `visit` with the name and the value of each property of a whole document: the fields of a
/// hash, or `$`.
pub(crate) fn visit_document(
    index: &Index,
    id: u32,
    form: Form,
    budget: &Budget,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    match &index.entry(id).document {
        Document::Hash(fields) => {
            let payload = index.definition().payload_field.as_ref();
            for (name, value) in fields.iter() {
                budget.spend(2)?;
                if payload.is_none_or(|payload| payload.identifier != name) {
                    visit(name, value)?;
                }
            }
        }
        Document::Json(document) => {
            // Charged first, so that a large document is not serialised on the command thread.
            budget.spend(document.footprint() / 32)?;
            if let Value::Text(text) = json_text(&[document.root()], form, budget)? {
                visit(b"$", &text)?;
            }
        }
    }
    Ok(())
}
