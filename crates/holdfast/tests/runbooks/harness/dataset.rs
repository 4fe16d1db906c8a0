//! The data that every deployment starts with: one key of each type in each slot.

use std::sync::LazyLock;
use testkit::client::show;
use testkit::connection::Connection;

pub(crate) const SLOTS: u16 = 16384;

/// For each type: the command that writes the key, the one that reads it, and the reply. `$` stands
/// for a hash tag.
const KEYS: [(&str, &str, &str); 6] = [
    ("SET string:{$} $ EX 86400", "GET string:{$}", "$"),
    ("RPUSH list:{$} a $", "LRANGE list:{$} 0 -1", "[a $]"),
    ("SADD set:{$} $", "SMEMBERS set:{$}", "[$]"),
    ("HSET hash:{$} field $", "HGETALL hash:{$}", "[field $]"),
    ("ZADD zset:{$} 1.5 $", "ZRANGE zset:{$} 0 -1 WITHSCORES", "[$ 1.5]"),
    ("XADD stream:{$} 1-1 field $", "XRANGE stream:{$} - +", "[[1-1 [field $]]]"),
];

/// A hash tag for each slot.
pub(crate) fn tag(slot: u16) -> &'static str {
    static TAGS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let (mut tags, mut missing) = (vec![String::new(); SLOTS.into()], SLOTS);
        for tag in (0u32..).map(|number| number.to_string()) {
            let entry = &mut tags[usize::from(wire::slot::slot(tag.as_bytes()))];
            if entry.is_empty() {
                (*entry, missing) = (tag, missing - 1);
            }
            if missing == 0 {
                break;
            }
        }
        tags
    });
    &TAGS[usize::from(slot)]
}

/// Writes the keys of these slots.
pub(crate) fn populate(connection: &mut Connection, slots: &[u16]) {
    for batch in slots.chunks(128) {
        let writes = |slot: &u16| KEYS.map(|(write, ..)| write.replace('$', tag(*slot)));
        let lines: Vec<String> = batch.iter().flat_map(writes).collect();
        for reply in connection.pipeline(&lines).expect("replies") {
            assert!(!show(&reply).starts_with('-'), "{}", show(&reply));
        }
    }
}

/// The commands that read the keys of a slot, with their replies.
pub(crate) fn reads(slot: u16) -> [(String, String); 6] {
    KEYS.map(|(_, read, reply)| (read.replace('$', tag(slot)), reply.replace('$', tag(slot))))
}
