//! Formatting helpers for INFO.

/// A callback that emits one INFO field.
pub(crate) type Field<'f> = dyn FnMut(&str, &dyn std::fmt::Display) + 'f;

/// A number of bytes as Redis abbreviates it.
pub(crate) fn human(bytes: u64) -> String {
    const UNITS: [(&str, u32); 4] = [("T", 40), ("G", 30), ("M", 20), ("K", 10)];
    for (unit, shift) in UNITS {
        if bytes >= 1 << shift {
            return format!("{:.2}{unit}", bytes as f64 / (1u64 << shift) as f64);
        }
    }
    format!("{bytes}B")
}
