//! Records of named fields: an event of EVENTLOG GET, or an entry of SENTINEL MASTERS.

use client::reply::text;
use client::{Address, address};
use std::collections::BTreeMap;
use wire::value::Value;

/// Field names and their values.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record(pub BTreeMap<String, String>);

impl Record {
    /// Reads an array of alternating names and values.
    pub(crate) fn read(reply: &Value) -> Record {
        let pairs = reply.items().as_chunks().0.iter();
        Record(pairs.filter_map(|[name, value]| Some((text(name)?, text(value)?))).collect())
    }

    /// Reads an array of records.
    pub(crate) fn read_all(reply: &Value) -> Vec<Record> {
        reply.items().iter().map(Record::read).collect()
    }

    /// The value of a field.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The value of a numeric field.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    /// A field of the form `host:port`.
    pub fn address(&self, name: &str) -> Option<Address> {
        address::parse(self.text(name)?).ok()
    }

    /// The fields `ip` and `port`.
    pub(crate) fn ip_and_port(&self) -> Option<Address> {
        Some((self.text("ip")?.into(), self.text("port")?.parse().ok()?))
    }
}
