//! The modules of Redis whose commands are built in. Libraries look for them before they use JSON
//! or search.

use std::fmt::Display;
use wire::reply::Reply;

/// The modules of Redis 8.0 have this version.
const VERSION: i64 = 80_000;

fn names(has_search: bool) -> &'static [&'static str] {
    if has_search { &["ReJSON", "search"] } else { &["ReJSON"] }
}

/// MODULE LIST.
pub(super) fn list(has_search: bool, reply: &mut Reply<'_>) {
    reply.array(names(has_search).len());
    for name in names(has_search) {
        reply.map(4);
        reply.field("name").bulk(name.as_bytes());
        reply.field("ver").integer(VERSION);
        reply.field("path").bulk(b"");
        reply.field("args").array(0);
    }
}

/// The section `modules` of INFO.
pub(super) fn section(has_search: bool, field: &mut dyn FnMut(&str, &dyn Display)) {
    for name in names(has_search) {
        let text =
            format!("name={name},ver={VERSION},api=1,filters=0,usedby=[],using=[],options=[]");
        field("module", &text);
    }
}
