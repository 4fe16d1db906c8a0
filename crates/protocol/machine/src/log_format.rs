//! The formats of log lines: `log-format` and `log-timestamp-format`.

/// How a driver writes log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogFormat {
    /// The layout of a line.
    pub line: LineFormat,
    /// The form of its time.
    pub timestamp: TimestampFormat,
}

/// `log-format`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LineFormat {
    /// Redis's layout.
    #[default]
    Legacy,
    /// `name=value` pairs.
    Logfmt,
    /// One JSON object.
    Json,
}

/// `log-timestamp-format`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TimestampFormat {
    /// Local time, as in `21 Nov 2026 10:11:12.123`.
    #[default]
    Legacy,
    /// Local time, as in `2026-11-21T10:11:12.123+01:00`.
    Iso8601,
    /// Unix time in milliseconds.
    Milliseconds,
}
