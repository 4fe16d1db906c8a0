//! Fixtures for the tests in the modules named `streams`.

pub(crate) mod lines;

use crate::support::harness::{Store, value};
use crate::support::streams::lines::Lines;
use testkit::client::show;

/// XINFO STREAM FULL without the fields that begin with these words.
pub(crate) fn without(reply: &[u8], names: &[&str]) -> String {
    let text = show(&value(reply));
    let (mut words, mut kept) = (text.split(' '), Vec::new());
    while let Some(word) = words.next() {
        if names.iter().any(|name| word.starts_with(name)) {
            words.next();
        } else {
            kept.push(word);
        }
    }
    kept.join(" ")
}

pub(crate) const FULL: &str = "xinfo stream s full count 0";

/// A store after so many random commands.
pub(crate) fn used(seed: u64, commands: usize) -> Store {
    let (mut store, mut lines) = (Store::new(false), Lines::new(seed));
    store.thresholds.stream_entries = 7;
    (0..commands).for_each(|_| drop(store.line(&lines.any())));
    store
}
