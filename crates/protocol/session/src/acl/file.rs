//! Users as text: the contents of `aclfile`, and the `user` lines of a configuration file.

use super::user::{InvalidRule, RuleError, User};
use super::{Acl, DEFAULT_USER, Users};
use std::collections::BTreeMap;
use std::sync::Arc;
use wire::words;

/// How many invalid lines an error describes.
const MAX_ERRORS: usize = 20;

impl Acl {
    /// Replaces all users with those of an ACL file. If it has no default user, that user has all
    /// permissions and the password of `requirepass`.
    ///
    /// # Errors
    /// A description of the invalid lines, without passwords. Nothing has changed.
    pub fn load(&mut self, text: &[u8]) -> Result<(), String> {
        let text = wire::text_file::normalize(text);
        let mut users = Users::new();
        let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).zip(1..);
        let errors: String = lines
            .filter(|(line, _)| !line.is_empty() && !line.starts_with(b"#"))
            .filter_map(|(line, number)| self.load_line(line, number, &mut users).err())
            .take(MAX_ERRORS)
            .collect();
        if !errors.is_empty() {
            return Err(format!(
                "{errors}WARNING: ACL errors detected, no change to the previously active ACL \
                 rules was performed"
            ));
        }
        let initial = || Arc::new(User::initial(&self.requirepass));
        users.entry(DEFAULT_USER.into()).or_insert_with(initial);
        self.users = Arc::new(users);
        Ok(())
    }

    fn load_line(&self, line: &[u8], number: usize, users: &mut Users) -> Result<(), String> {
        let at = format!("{}:{number}", self.file);
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').map(<[u8]>::trim_ascii).collect();
        let [b"user", name, rules @ ..] = &words[..] else {
            return Err(format!("{at} should start with user keyword followed by the username. "));
        };
        if users.contains_key(*name) {
            let name = String::from_utf8_lossy(name);
            return Err(format!("WARNING: Duplicate user '{name}' found on line {number}. "));
        }
        let user = User::new(name, self.grants_channels)
            .and_then(|user| user.with_rules(rules, self.grants_channels))
            .map_err(|invalid| describe_error(&at, &invalid))?;
        users.insert((*name).into(), Arc::new(user));
        Ok(())
    }

    /// The rules of a user, as an ACL file has them.
    pub fn rules_of(&self, name: &[u8]) -> Option<Vec<u8>> {
        Some(self.user(name)?.describe(quote_in_selector)[2..].join(&b' '))
    }

    /// Gives a user exactly these [rules](Acl::rules_of), or deletes it.
    ///
    /// # Errors
    /// Why that is not possible. Nothing has changed.
    pub fn replace_user(&mut self, name: &[u8], rules: Option<&[u8]>) -> Result<(), String> {
        match rules {
            Some(rules) => {
                let rules: Vec<&[u8]> = rules.split(|byte| *byte == b' ').collect();
                let user = User::new(name, false).and_then(|user| user.with_rules(&rules, false));
                self.insert(user.map_err(|invalid| invalid.error.to_string())?);
            }
            None if name == DEFAULT_USER => return Err("it cannot be removed".into()),
            None => drop(Arc::make_mut(&mut self.users).remove(name)),
        }
        Ok(())
    }

    /// The contents of an ACL file with the current users.
    pub fn dump(&self) -> Vec<u8> {
        let line = |user: &Arc<User>| [user.describe(quote_in_selector).join(&b' '), b"\n".into()];
        self.users.values().flat_map(line).flatten().collect()
    }

    /// Updates the `user` directives among the lines of a configuration file, and returns those to
    /// append. With an `aclfile` there are none.
    pub fn rewrite(&self, lines: &mut Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        let argument = |line: &[u8], directive: &[u8]| {
            let mut words = words::split(line).ok()?.into_iter();
            words.next().filter(|word| word.eq_ignore_ascii_case(directive)).and(words.next())
        };
        // A `user default` line would override later edits of `requirepass`, so it is written only
        // if it adds something, or may have to override an included one.
        let may_be_included =
            self.declares_default && lines.iter().any(|line| argument(line, b"include").is_some());
        let implied = (!may_be_included).then(|| User::initial(&self.requirepass));
        let is_needed =
            |user: &&Arc<User>| self.file.is_empty() && Some(&***user) != implied.as_ref();
        let needed = self.users.values().filter(is_needed);
        let mut missing: BTreeMap<_, _> =
            needed.map(|user| (user.name(), directive(user))).collect();
        lines.retain_mut(|line| match argument(line, b"user") {
            Some(name) => missing.remove(&name[..]).map(|current| *line = current).is_some(),
            None => true,
        });
        missing.into_values().collect()
    }
}

fn describe_error(at: &str, invalid: &InvalidRule) -> String {
    match (invalid.unknown_name(), invalid.error) {
        (Some(rule), error) => format!("{at}: Error in applying operation '{rule}': {error}. "),
        (None, RuleError::UserName) => format!("{at}: username contains invalid characters. "),
        (None, error) => format!("{at}: {error}. "),
    }
}

/// A user's line in a configuration file.
fn directive(user: &User) -> Vec<u8> {
    let quote = |word: Vec<u8>| if words::needs_quotes(&word) { quoted(&word) } else { word };
    user.describe(quote_in_selector).into_iter().map(quote).collect::<Vec<_>>().join(&b' ')
}

/// A selector is split into words again when it is read, and ends at a closing parenthesis.
fn quote_in_selector(rule: Vec<u8>) -> Vec<u8> {
    let is_special = rule.contains(&b'"') || rule.contains(&b'\'') || rule.ends_with(b")");
    if is_special { quoted(&rule) } else { rule }
}

fn quoted(word: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    words::quote(word, &mut text);
    text
}
