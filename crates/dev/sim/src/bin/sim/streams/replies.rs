//! Parses the replies of stream commands.

use sim::local_client::show;
use std::fmt;
use wire::value::Value;

/// The ID of an entry.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Id(pub(crate) u64, pub(crate) u64);

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// The IDs of a list of entries.
pub(crate) fn ids(entries: &Value) -> Vec<Id> {
    items(entries).iter().map(|entry| id(&items(entry)[0])).collect()
}

/// A value that must be an ID.
pub(crate) fn id(value: &Value) -> Id {
    let text = show(value);
    let parse = |(ms, seq): (&str, &str)| Some(Id(ms.parse().ok()?, seq.parse().ok()?));
    text.split_once('-').and_then(parse).unwrap_or_else(|| panic!("'{text}' is no ID"))
}

/// A value that must be a list.
pub(crate) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        other => panic!("'{}' is no list", show(other)),
    }
}
