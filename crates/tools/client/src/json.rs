//! The JSON that the tools print and store.
//!
//! These functions panic on a value that JSON cannot represent, such as a map with tuples as keys.

use serde::Serialize;
use serde_json::Value;

const INVARIANT: &str = "a type that JSON can represent";

/// The value on one line.
pub fn compact(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect(INVARIANT)
}

/// The value on indented lines.
pub fn pretty(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).expect(INVARIANT)
}

/// The value without its Rust type.
pub fn value(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect(INVARIANT)
}
