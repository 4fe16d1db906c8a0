//! Writes the server log in Redis's format, or in Valkey's logfmt or JSON.

use crate::sys::{LocalTime, local_time};
use machine::{Level, LineFormat, LogFormat, TimestampFormat};
use serde::Serialize;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// The role letter and the format, which all logs of a process share. The letter is `M` for a
/// primary, `S` for a replica and `X` for a Sentinel.
#[derive(Clone)]
pub struct LogStyle(Arc<Mutex<(char, LogFormat)>>);

impl LogStyle {
    /// A style with this role letter and format.
    pub fn new(role: char, format: LogFormat) -> Self {
        LogStyle(Arc::new(Mutex::new((role, format))))
    }

    pub(crate) fn set_role(&self, role: char) {
        self.lock().0 = role;
    }

    pub(crate) fn set_format(&self, format: LogFormat) {
        self.lock().1 = format;
    }

    fn lock(&self) -> MutexGuard<'_, (char, LogFormat)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes lines such as `1234:M 21 Nov 2026 10:11:12.123 * Ready to accept connections`.
pub struct RedisLog {
    /// None: standard output.
    file: Option<PathBuf>,
    style: LogStyle,
    least: Level,
}

impl RedisLog {
    /// A log to standard output.
    pub fn stdout(style: LogStyle, least: Level) -> Self {
        RedisLog { file: None, style, least }
    }

    /// A log appended to a file.
    pub fn file(path: &Path, style: LogStyle, least: Level) -> io::Result<Self> {
        let file = std::path::absolute(path)?;
        open(&file)?;
        Ok(RedisLog { file: Some(file), style, least })
    }

    /// Writes one line if `level` is enabled.
    pub fn write(&mut self, level: Level, text: &str) {
        if level < self.least {
            return;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let line = render(*self.style.lock(), now.as_millis() as i64, level, text);
        // There is nowhere to report a failure to log.
        let _ = match &self.file {
            Some(path) => open(path).and_then(|mut file| file.write_all(line.as_bytes())),
            None => io::stdout().lock().write_all(line.as_bytes()),
        };
    }

    /// Converts the log into a sink for [`Options`](crate::Options).
    pub fn into_sink(mut self) -> crate::LogSink {
        Box::new(move |level, text| self.write(level, text))
    }
}

/// Opens the log file. That is done for each line, so a file that was moved or deleted is released.
fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).open(path)
}

/// Formats a line. Names and scripts can put any character into `text`, which must not forge a line
/// or a field.
fn render((letter, format): (char, LogFormat), millis: i64, level: Level, text: &str) -> String {
    let pid = std::process::id();
    let time = timestamp(format.timestamp, millis, &local_time(millis.div_euclid(1000)));
    let (mark, level) = match level {
        Level::Debug => ('.', "debug"),
        Level::Verbose => ('-', "info"),
        Level::Notice => ('*', "notice"),
        Level::Warning => ('#', "warning"),
    };
    let role = match letter {
        'X' => "sentinel",
        'S' => "replica",
        _ => "primary",
    };
    match format.line {
        LineFormat::Legacy => {
            let text = text.replace('\n', "\\n").replace('\r', "\\r");
            format!("{pid}:{letter} {time} {mark} {text}\n")
        }
        LineFormat::Logfmt => {
            // Valkey leaves backslashes alone, although a final one escapes the closing quote.
            let text = text.replace('\\', "\\\\").replace('"', "'").replace(['\n', '\r'], " ");
            format!("pid={pid} role={role} timestamp=\"{time}\" level={level} message=\"{text}\"\n")
        }
        LineFormat::Json => {
            let line = JsonLine { pid, role, timestamp: &time, level, message: text };
            serde_json::to_string(&line).expect("strings and a number") + "\n"
        }
    }
}

/// A line in Valkey's JSON format.
#[derive(Serialize)]
struct JsonLine<'l> {
    pid: u32,
    role: &'l str,
    timestamp: &'l str,
    level: &'l str,
    message: &'l str,
}

/// Formats the Unix time `millis`, whose local time is `local`.
fn timestamp(format: TimestampFormat, millis: i64, local: &LocalTime) -> String {
    let LocalTime { year, month, day, hour, minute, second, offset_minutes } = *local;
    let clock = format!("{hour:02}:{minute:02}:{second:02}.{:03}", millis.rem_euclid(1000));
    match format {
        TimestampFormat::Legacy => format!("{day:02} {} {year} {clock}", MONTHS[month]),
        TimestampFormat::Iso8601 => {
            let (sign, offset) = (if offset_minutes < 0 { '-' } else { '+' }, offset_minutes.abs());
            let zone = format!("{sign}{:02}:{:02}", offset / 60, offset % 60);
            format!("{year}-{:02}-{day:02}T{clock}{zone}", month + 1)
        }
        TimestampFormat::Milliseconds => millis.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_reads_as_redis_writes_it() {
        let line = render(('S', LogFormat::default()), 1_795_255_872_123, Level::Warning, "text");
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        assert_eq!(words[0], format!("{}:S", std::process::id()));
        assert_eq!(words[2..4], ["Nov", "2026"]);
        assert!(words[4].ends_with(":12.123") && words[4].len() == 12, "{line}");
        assert_eq!(words[5..], ["#", "text"]);
        assert!(line.ends_with('\n'));
    }

    #[test]
    fn text_cannot_forge_a_line_or_a_field() {
        let render = |line| {
            let format = LogFormat { line, timestamp: TimestampFormat::Milliseconds };
            let line = render(('X', format), 7, Level::Verbose, "a\" b=\n\u{1}é\\");
            line.replacen(&std::process::id().to_string(), "1", 1)
        };
        assert_eq!(render(LineFormat::Legacy), "1:X 7 - a\" b=\\n\u{1}é\\\n");
        assert_eq!(
            render(LineFormat::Logfmt),
            "pid=1 role=sentinel timestamp=\"7\" level=info message=\"a' b= \u{1}é\\\\\"\n"
        );
        let fields = r#""pid":1,"role":"sentinel","timestamp":"7","level":"info""#;
        let message = r#""message":"a\" b=\n\u0001é\\""#;
        assert_eq!(render(LineFormat::Json), format!("{{{fields},{message}}}\n"));
    }

    #[test]
    fn an_iso_timestamp_has_the_offset_of_its_zone() {
        let local = LocalTime {
            year: 2026,
            month: 0,
            day: 2,
            hour: 3,
            minute: 4,
            second: 5,
            offset_minutes: -210,
        };
        assert_eq!(timestamp(TimestampFormat::Iso8601, 6, &local), "2026-01-02T03:04:05.006-03:30");
    }
}
