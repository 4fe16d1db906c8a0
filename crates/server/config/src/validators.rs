//! Validation of directives that have a syntax of their own.

use super::ConfigError;
use super::field::{OutputLimits, SlotMetrics, Text};
use super::kind::{amount, one, wrong_number};
use wire::number;

/// A file's name, without a path; `what` is the directive.
fn file_name(what: &str, words: &[&str]) -> Result<String, ConfigError> {
    let word = one(words)?;
    if word.contains('/') {
        return Err(format!("{what} can't be a path, just a filename"));
    }
    Ok(word.into())
}

pub(crate) fn dbfilename(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    file_name("dbfilename", words)
}

pub(crate) fn appendfilename(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    file_name("appendfilename", words)
}

pub(crate) fn appenddirname(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let word = one(words)?;
    match word {
        "" | "." | ".." => Err(String::from("appenddirname can't be empty, '.' or '..'")),
        word if word.contains('/') => {
            Err(String::from("appenddirname can't be a path, just a dirname"))
        }
        word => Ok(word.into()),
    }
}

/// The host and port of a primary, or `no one`; one word may hold both.
pub(crate) fn replicaof(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    if let [""] = words {
        return Ok(String::new());
    }
    let words = match words {
        [both] => {
            both.trim().rsplit_once(' ').map_or(vec![], |(host, port)| vec![host.trim(), port])
        }
        _ => words.to_vec(),
    };
    match words[..] {
        [no, one] if no.eq_ignore_ascii_case("no") && one.eq_ignore_ascii_case("one") => {
            Ok(String::new())
        }
        [host, port] if port.parse::<u16>().is_ok() => Ok(format!("{host} {port}")),
        [_, _] => Err(String::from("Invalid master port")),
        _ => Err(wrong_number()),
    }
}

pub(crate) fn save(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let numbers: Vec<&str> = words.iter().flat_map(|word| word.split_whitespace()).collect();
    let valid = numbers.iter().enumerate().all(|(i, word)| {
        number::parse_i64(word.as_bytes()).is_some_and(|n| n >= i64::from(i % 2 == 0))
    });
    if valid && numbers.len().is_multiple_of(2) {
        Ok(numbers.join(" "))
    } else {
        Err(String::from("Invalid save parameters"))
    }
}

/// Four words a class; classes that are not named keep their limits.
pub(crate) fn output_limits(current: &str, words: &[&str]) -> Result<String, ConfigError> {
    let words: Vec<&str> = words.iter().flat_map(|word| word.split_whitespace()).collect();
    let mut limits = OutputLimits::from_text(current);
    if !words.len().is_multiple_of(4) {
        return Err(String::from("Wrong number of arguments in buffer limit configuration."));
    }
    for group in words.as_chunks::<4>().0 {
        let limit = match group[0].to_ascii_lowercase().as_str() {
            "normal" => &mut limits.normal,
            "slave" | "replica" => &mut limits.replica,
            "pubsub" => &mut limits.pubsub,
            _ => {
                return Err(String::from(
                    "Invalid client class specified in buffer limit configuration.",
                ));
            }
        };
        let wrong = || {
            String::from(
                "Error in hard, soft or soft_seconds setting in buffer limit configuration.",
            )
        };
        limit.hard = amount(group[1]).ok_or_else(wrong)?;
        limit.soft = amount(group[2]).ok_or_else(wrong)?;
        limit.seconds = number::parse_u64(group[3].as_bytes()).ok_or_else(wrong)?;
    }
    Ok(limits.to_text())
}

/// Letters of keyspace events, in the order in which Redis shows them.
pub(crate) fn events(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    const ALL: &str = "g$lshzxetd";
    let given = one(words)?;
    if given.chars().any(|letter| !"Ag$lshzxeKEtmdnocaSTIV".contains(letter)) {
        return Err(String::from("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'."));
    }
    let has =
        |letter: char| given.contains(letter) || (given.contains('A') && ALL.contains(letter));
    let mut shown = if ALL.chars().all(has) {
        String::from("A")
    } else {
        ALL.chars().chain(['a']).filter(|letter| has(*letter)).collect()
    };
    shown.extend("nocKEmSTIV".chars().filter(|letter| has(*letter)));
    Ok(shown)
}

pub(crate) fn oom_scores(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let words: Vec<&str> = words.iter().flat_map(|word| word.split_whitespace()).collect();
    if words.len() != 3 {
        return Err(wrong_number());
    }
    let valid = |word: &&str| {
        number::parse_i64(word.as_bytes()).is_some_and(|value| (-2000..=2000).contains(&value))
    };
    if words.iter().all(valid) {
        Ok(words.join(" "))
    } else {
        Err(String::from("Invalid oom-score-adj-values, elements must be between -2000 and 2000."))
    }
}

/// Formats a number in its shortest form.
fn plain(word: &str) -> String {
    number::parse_f64(word.as_bytes()).map_or_else(|| word.into(), |value| value.to_string())
}

pub(crate) fn percentiles(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let words: Vec<&str> = words.iter().flat_map(|word| word.split_whitespace()).collect();
    let values: Option<Vec<f64>> =
        words.iter().map(|word| number::parse_f64(word.as_bytes())).collect();
    match values {
        None => Err(String::from("Invalid latency-tracking-info-percentiles parameters")),
        Some(values) if values.iter().all(|value| (0.0..=100.0).contains(value)) => {
            Ok(words.iter().map(|word| plain(word)).collect::<Vec<_>>().join(" "))
        }
        Some(_) => Err(String::from(
            "latency-tracking-info-percentiles parameters should sit between [0.0,100.0]",
        )),
    }
}

/// `proxy-maintenance-address`.
pub(crate) fn maintenance_address(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    use connector::MaintenanceAddress;
    let text = one(words)?;
    let is_valid = text.is_empty() || MaintenanceAddress::parse(text).is_some();
    if is_valid { Ok(text.into()) } else { Err(MaintenanceAddress::SYNTAX.into()) }
}

/// The shutdown flags for a signal, or `default`.
pub(crate) fn on_signal(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    const KNOWN: [&str; 7] = ["default", "save", "nosave", "now", "force", "safe", "failover"];
    let words: Vec<String> =
        words.iter().flat_map(|word| word.split_whitespace()).map(str::to_lowercase).collect();
    if words.is_empty() || words.iter().any(|word| !KNOWN.contains(&word.as_str())) {
        return Err(format!("argument(s) must be one of the following: {}", KNOWN.join(", ")));
    }
    let has = |word: &str| words.iter().any(|other| other == word);
    if has("save") && has("nosave") {
        return Err(String::from(
            "SAVE and NOSAVE can't be used together in shutdown-on-sig* configs",
        ));
    }
    let shown: Vec<&str> = KNOWN[1..].iter().copied().filter(|word| has(word)).collect();
    Ok(if shown.is_empty() { String::from("default") } else { shown.join(" ") })
}

/// `cluster-slot-stats-enabled`: `no`, `yes`, or some of the metric groups.
pub(crate) fn slot_metrics(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    const KNOWN: [&str; 5] = ["no", "yes", "cpu", "net", "mem"];
    let words: Vec<String> =
        words.iter().flat_map(|word| word.split_whitespace()).map(str::to_lowercase).collect();
    if words.is_empty() || words.iter().any(|word| !KNOWN.contains(&word.as_str())) {
        return Err(format!("argument(s) must be one of the following: {}", KNOWN.join(", ")));
    }
    let mut metrics = SlotMetrics::default();
    metrics.take(&words.join(" "));
    Ok(metrics.show())
}

pub(crate) fn title(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    let text = one(words)?;
    let mut rest = text;
    while let Some(at) = rest.find('{') {
        let known = ["title", "listen-addr", "server-mode", "port", "tls-port", "unixsocket"];
        let name = rest[at + 1..].split('}').next().unwrap_or_default();
        if !rest[at + 1..].contains('}') || !(known.contains(&name) || name == "config-file") {
            return Err(String::from("template format is invalid or contains unknown variables"));
        }
        rest = &rest[at + 1..];
    }
    Ok(text.into())
}
