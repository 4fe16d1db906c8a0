//! Formatting helpers for INFO.

/// A callback that emits one INFO field.
pub(crate) type Field<'f> = dyn FnMut(&str, &dyn std::fmt::Display) + 'f;
