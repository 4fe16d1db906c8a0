//! Shared code of HSCAN, SSCAN and ZSCAN.

use super::args::text;
use super::scan_keys::{Found, ScanOptions, parse_cursor};
use super::{Context, Request};
use crate::map::{Item, Map};
use crate::value::View;

/// The elements of one scan call and the next cursor (0 at the end).
#[derive(Default)]
pub(super) struct Step {
    pub(super) found: Found,
    pub(super) next: u64,
}

/// Runs one scan call on the first key. `visit` gets the value, options and cursor, and returns
/// `None` for a wrong type.
pub(super) fn scan_collection(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    visit: impl FnOnce(View<'_>, &ScanOptions<'_>, u64) -> Option<Step>,
) {
    let Some(cursor) = parse_cursor(request.arg(2)) else {
        return cx.reply.error("ERR invalid cursor");
    };
    let step = match cx.data.read(request.hash, request.arg(1)) {
        None => Some(Ok(Step::default())),
        Some(entry) => match ScanOptions::parse(&request.args[3..], Some(entry.view().kind())) {
            Ok(options) => visit(entry.view(), &options, cursor).map(Ok),
            // WRONGTYPE takes precedence over option errors.
            Err(error) => visit(entry.view(), &ScanOptions::NONE, 0).map(|_| Err(error)),
        },
    };
    match step {
        None => cx.reply.error(text::WRONG_TYPE),
        Some(Err(error)) => cx.reply.error(error),
        Some(Ok(step)) => {
            cx.reply.array(2);
            cx.reply.bulk(itoa::Buffer::new().format(step.next).as_bytes());
            step.found.reply(&mut cx.reply);
        }
    }
}

impl ScanOptions<'_> {
    /// Visits about COUNT elements of a map from the cursor.
    pub(super) fn leaves<'m>(
        &self,
        map: &'m Map,
        cursor: u64,
        mut visit: impl FnMut(Item<'m>, &mut Found),
    ) -> Step {
        self.from(cursor, |position, found| {
            let mut visited = 0;
            let next = map.scan(position, |item| {
                visited += 1;
                visit(item, found);
            });
            (next, visited)
        })
    }

    /// Scans from the cursor until COUNT elements or ten times as many positions were visited.
    /// `visit` returns the next position and its element count.
    ///
    /// A cursor is a position with its bits reversed. As in Redis, that makes it a small number,
    /// which any client can represent.
    pub(super) fn from(
        &self,
        cursor: u64,
        mut visit: impl FnMut(u64, &mut Found) -> (u64, usize),
    ) -> Step {
        let mut step = Step::default();
        let (mut position, mut left) = (cursor.reverse_bits(), self.count.saturating_mul(10));
        let mut visited = 0;
        loop {
            let (next, more) = visit(position, &mut step.found);
            (position, visited, left) = (next, visited + more, left - 1);
            if position == 0 || visited >= self.count || left == 0 {
                step.next = position.reverse_bits();
                return step;
            }
        }
    }
}
