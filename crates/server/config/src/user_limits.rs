//! `user-limits`: how much of a server each ACL user may take.

use super::ConfigError;
use super::field::Text;
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// The limits of all users that have one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UserLimits(BTreeMap<String, UserLimit>);

/// The limits of one user, for all its connections to a server together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UserLimit {
    /// Its share of the time in which the server can run commands.
    pub cpu_percent: Option<NonZeroU32>,
    /// The rate of its data commands, scripts and messages.
    pub requests_per_second: Option<NonZeroU32>,
    /// The number of its connections.
    pub connections: Option<NonZeroU32>,
    /// The duration of one command.
    pub command_ms: Option<NonZeroU32>,
}

impl UserLimit {
    fn fields(&mut self) -> [(&'static str, &mut Option<NonZeroU32>); 4] {
        [
            ("cpu-percent", &mut self.cpu_percent),
            ("requests-per-second", &mut self.requests_per_second),
            ("connections", &mut self.connections),
            ("command-ms", &mut self.command_ms),
        ]
    }
}

impl UserLimits {
    /// The limits of a user, if it has any.
    pub fn of(&self, user: &[u8]) -> Option<UserLimit> {
        self.0.get(str::from_utf8(user).ok()?).copied()
    }

    fn parse(words: &[&str]) -> Result<Self, ConfigError> {
        let words = Vec::from_iter(words.iter().flat_map(|word| word.split_whitespace()));
        let (triples, []) = words.as_chunks() else {
            return Err("argument must be a list of USER LIMIT VALUE".into());
        };
        let mut limits = UserLimits::default();
        for &[user, name, value] in triples {
            let fields = limits.0.entry(user.into()).or_default().fields();
            let names = fields.each_ref().map(|(name, _)| *name).join(", ");
            let field = fields.into_iter().find(|(known, _)| name.eq_ignore_ascii_case(known));
            let (name, field) =
                field.ok_or_else(|| format!("'{name}' is not one of the limits {names}"))?;
            let most = if name == "cpu-percent" { 100 } else { 1_000_000_000 };
            let value = value.parse().ok().filter(|value: &NonZeroU32| value.get() <= most);
            *field = Some(value.ok_or_else(|| format!("{name} must be between 1 and {most}"))?);
        }
        if limits.of(b"default").is_some_and(|limit| limit.connections.is_some()) {
            let why = "connections cannot limit the user default, which other users' connections \
                       have until they log in. Use maxclients";
            return Err(why.into());
        }
        Ok(limits)
    }
}

/// Validates the directive, and returns its normalised form.
pub(crate) fn normalise(_: &str, words: &[&str]) -> Result<String, ConfigError> {
    Ok(UserLimits::parse(words)?.show())
}

impl Text for UserLimits {
    fn show(&self) -> String {
        let mut triples = Vec::new();
        for (user, mut limit) in self.0.clone() {
            for (name, value) in limit.fields() {
                triples.extend(value.map(|value| format!("{user} {name} {value}")));
            }
        }
        triples.join(" ")
    }

    fn take(&mut self, text: &str) {
        *self = UserLimits::parse(&[text]).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_sorted_and_the_last_value_counts() {
        let words = ["web command-ms 5", "batch", "CPU-percent", "20", "web command-ms 7"];
        assert_eq!(normalise("", &words).unwrap(), "batch cpu-percent 20 web command-ms 7");
        assert_eq!(normalise("web connections 1", &[""]).unwrap(), "");
    }

    #[test]
    fn an_error_names_its_cause() {
        for (text, cause) in [
            ("web connections", "USER LIMIT VALUE"),
            ("web cpu 5", "'cpu' is not one of the limits cpu-percent, requests-per-second"),
            ("web cpu-percent 101", "cpu-percent must be between 1 and 100"),
            ("web connections 0", "connections must be between 1 and"),
            ("default connections 9", "cannot limit the user default"),
            ("web command-ms 1s", "command-ms must be between 1 and"),
        ] {
            let error = normalise("", &[text]).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
