//! A naive model of hashes with field expiries, from which expired fields vanish at once.

use super::Contents;

#[derive(Default)]
pub(super) struct Model {
    pub(super) fields: Contents,
}

impl Model {
    /// The reply to a line of `HashLines::valid`.
    pub(super) fn say(&mut self, line: &str, now: u64) -> String {
        self.fields.retain(|_, (_, expires)| expires.is_none_or(|at| at >= now));
        let words: Vec<&str> = line.split(' ').collect();
        let Some(at) = words.iter().position(|word| *word == "fields") else {
            return self.plain(&words);
        };
        let (key, options, names) = (words[1], &words[2..at], &words[at + 2..]);
        if words[0] == "hsetex" {
            let exists = self.fields.keys().any(|(other, _)| other == key);
            return format!(":{}", u8::from(self.set(key, exists, options, names, now)));
        }
        let replies = names.iter().map(|name| self.on_field((words[0], key, name), options, now));
        format!("[{}]", replies.collect::<Vec<_>>().join(" "))
    }

    fn plain(&mut self, words: &[&str]) -> String {
        let name = |field: &str| (words[1].to_owned(), field.to_owned());
        let old = self.fields.get(&name(words[2])).cloned();
        match (words[0], old) {
            ("hget", old) => old.map_or("(null)".into(), |(value, _)| value),
            ("hdel", _) => {
                let removed = words[2..].iter().filter_map(|word| self.fields.remove(&name(word)));
                format!(":{}", removed.count())
            }
            ("hsetnx", Some(_)) => ":0".into(),
            ("hincrby", old) => {
                let (text, expires) = old.unwrap_or(("0".into(), None));
                let Some(number) = wire::number::parse_i64(text.as_bytes()) else {
                    return "-ERR hash value is not an integer".into();
                };
                self.fields.insert(name(words[2]), ((number + 3).to_string(), expires));
                format!(":{}", number + 3)
            }
            (_, old) => {
                self.fields.insert(name(words[2]), (words[3].into(), None));
                format!(":{}", u8::from(old.is_none()))
            }
        }
    }

    fn on_field(&mut self, about: (&str, &str, &str), options: &[&str], now: u64) -> String {
        let (command, name) = (about.0, (about.1.to_owned(), about.2.to_owned()));
        let Some((value, old)) = self.fields.get(&name).cloned() else {
            return if command.starts_with("hget") { "(null)" } else { ":-2" }.into();
        };
        let at = time(options);
        let (reply, new) = match (command, options.last().copied()) {
            ("hpexpiretime", _) => (format!(":{}", old.map_or(-1, |at| at as i64)), old),
            ("hpersist", _) => (if old.is_some() { ":1" } else { ":-1" }.into(), None),
            ("hgetdel", _) => (value.clone(), Some(0)),
            ("hgetex", None) => (value.clone(), old),
            ("hgetex", _) => (value.clone(), at),
            (_, Some("nx")) if old.is_some() => (":0".into(), old),
            (_, Some("xx")) if old.is_none() => (":0".into(), old),
            (_, Some("gt")) if old.is_none() || at <= old => (":0".into(), old),
            (_, Some("lt")) if old.is_some() && at >= old => (":0".into(), old),
            _ => (if at <= Some(now) { ":2" } else { ":1" }.into(), at),
        };
        let is_deleted = reply == ":2"
            || new == Some(0)
            || command == "hgetex" && at.is_some_and(|at| at <= now);
        if is_deleted {
            self.fields.remove(&name);
        } else {
            self.fields.insert(name, (value, new));
        }
        reply
    }

    fn set(&mut self, key: &str, exists: bool, options: &[&str], pairs: &[&str], now: u64) -> bool {
        let name = |pair: &[&str]| (key.to_owned(), pair[0].to_owned());
        let mut present = pairs.chunks(2).map(|pair| self.fields.contains_key(&name(pair)));
        let is_allowed = match options.first().copied() {
            Some("nx") => !exists,
            Some("xx") => exists,
            Some("fnx") => !present.any(|exists| exists),
            Some("fxx") => present.all(|exists| exists),
            _ => true,
        };
        for pair in pairs.chunks(2).filter(|_| is_allowed) {
            let old = self.fields.remove(&name(pair)).and_then(|(_, expires)| expires);
            let kept = old.filter(|_| options.contains(&"keepttl"));
            if time(options).is_none_or(|at| at > now) {
                self.fields.insert(name(pair), (pair[1].into(), kept.or(time(options))));
            }
        }
        is_allowed
    }
}

fn time(options: &[&str]) -> Option<u64> {
    options.iter().find_map(|word| word.parse().ok())
}
