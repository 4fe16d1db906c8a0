//! A user: its credentials and selectors, and the rules that change them.

use super::DEFAULT_USER;
use super::selector::Selector;
use sha2::{Digest, Sha256};
use std::fmt;
use wire::words;

/// The SHA-256 hash of a password.
pub(super) type Hash = [u8; 32];

/// An ACL user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    name: Box<[u8]>,
    enabled: bool,
    nopass: bool,
    /// Only reported: every payload is validated.
    skips_sanitizing: bool,
    pub(super) passwords: Vec<Hash>,
    /// The root selector, followed by those in parentheses.
    pub(super) selectors: Vec<Selector>,
}

/// Why a rule is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RuleError {
    /// It is not a rule.
    Syntax,
    /// It names no command or category.
    UnknownName,
    /// A key pattern follows `allkeys`.
    AfterAllKeys,
    /// A channel pattern follows `allchannels`.
    AfterAllChannels,
    /// It removes a password that the user does not have.
    NoSuchPassword,
    /// A password hash is malformed.
    BadHash,
    /// It allows a first argument of a subcommand.
    SubcommandArgument,
    /// A selector is not closed.
    UnmatchedParenthesis,
    /// A database number is negative or too large.
    DatabaseOutOfRange,
    /// The user's name is invalid.
    UserName,
}

impl fmt::Display for RuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after_all = |f: &mut fmt::Formatter<'_>, kind: &str, list: &str| {
            write!(
                f,
                "Adding a pattern after the * pattern (or the 'all{kind}' flag) is not valid and \
                 does not have any effect. Try 'reset{kind}' to start with an empty list of {list}"
            )
        };
        f.write_str(match self {
            RuleError::Syntax => "Syntax error",
            RuleError::UnknownName => "Unknown command or category name in ACL",
            RuleError::AfterAllKeys => return after_all(f, "keys", "patterns"),
            RuleError::AfterAllChannels => return after_all(f, "channels", "channels"),
            RuleError::NoSuchPassword => {
                "The password you are trying to remove from the user does not exist"
            }
            RuleError::BadHash => {
                "The password hash must be exactly 64 characters and contain only lowercase \
                 hexadecimal characters"
            }
            RuleError::SubcommandArgument => "Allowing first-arg of a subcommand is not supported",
            RuleError::UnmatchedParenthesis => "Unmatched parenthesis in selector definition",
            RuleError::DatabaseOutOfRange => "The provided database ID is out of range",
            RuleError::UserName => "Usernames can't contain spaces or null characters",
        })
    }
}

/// An invalid rule.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InvalidRule {
    /// The rule, which may be a password or part of one.
    pub rule: Vec<u8>,
    /// What is wrong with it.
    pub error: RuleError,
}

impl InvalidRule {
    /// The rule, if it is safe to log and helps to find the error.
    pub fn unknown_name(&self) -> Option<String> {
        let is_name = self.error == RuleError::UnknownName && !self.rule.contains(&b'>');
        is_name.then(|| String::from_utf8_lossy(&self.rule).into_owned())
    }
}

impl User {
    /// A disabled user without passwords or commands.
    pub(super) fn new(name: &[u8], all_channels: bool) -> Result<Self, InvalidRule> {
        if has_spaces(name) {
            Err(InvalidRule { rule: Vec::new(), error: RuleError::UserName })
        } else {
            Ok(User::disabled(name, Selector::new(all_channels)))
        }
    }

    pub(super) fn disabled(name: &[u8], root: Selector) -> Self {
        User {
            name: name.into(),
            enabled: false,
            nopass: false,
            skips_sanitizing: false,
            passwords: Vec::new(),
            selectors: vec![root],
        }
    }

    /// The default user of a configuration that has only this `requirepass`.
    pub(super) fn initial(password: &[u8]) -> Self {
        User { enabled: true, ..User::disabled(DEFAULT_USER, Selector::unrestricted()) }
            .with_only_password(password)
    }

    /// A user that has all permissions, and as which no client can authenticate.
    pub(crate) fn unchecked(name: &[u8]) -> Self {
        User::disabled(name, Selector::unrestricted())
    }

    /// A copy with the same credentials and all permissions.
    pub(super) fn unrestricted(&self) -> Self {
        User { selectors: vec![Selector::unrestricted()], ..self.clone() }
    }

    /// Replaces the passwords, as `requirepass` does.
    pub(super) fn with_only_password(self, password: &[u8]) -> Self {
        let passwords = if password.is_empty() { Vec::new() } else { vec![hash(password)] };
        User { nopass: password.is_empty(), passwords, ..self }
    }

    /// Its name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether the user is `on`.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Whether any password is accepted.
    pub fn is_nopass(&self) -> bool {
        self.nopass
    }

    /// The SHA-256 hashes of its passwords.
    pub fn password_digests(&self) -> &[[u8; 32]] {
        &self.passwords
    }

    /// Whether a connection that starts as this user must authenticate.
    pub fn requires_auth(&self) -> bool {
        !self.nopass || !self.enabled
    }

    /// Whether it may run every command on every key and channel.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors.iter().any(Selector::is_unrestricted)
    }

    /// Compares with every password, in constant time.
    pub(super) fn accepts(&self, given: &Hash) -> bool {
        let equals = |known: &Hash| {
            let bits = known.iter().zip(given).fold(0, |bits, (a, b)| bits | (a ^ b));
            std::hint::black_box(bits) == 0
        };
        let is_known = self.passwords.iter().fold(false, |found, known| found | equals(known));
        self.enabled & (self.nopass | is_known)
    }

    /// Applies rules in order. A selector may span several arguments.
    pub(super) fn with_rules(
        mut self,
        arguments: &[&[u8]],
        all_channels: bool,
    ) -> Result<Self, InvalidRule> {
        for rule in join_selectors(arguments)? {
            self.apply(&rule, all_channels).map_err(|error| InvalidRule { rule, error })?;
        }
        Ok(self)
    }

    fn apply(&mut self, rule: &[u8], all_channels: bool) -> Result<(), RuleError> {
        match rule {
            [] => {}
            [b'>', password @ ..] => self.add_password(hash(password)),
            [b'#', digits @ ..] => self.add_password(parse_hash(digits)?),
            [b'<', password @ ..] => self.remove_password(&hash(password))?,
            [b'!', digits @ ..] => self.remove_password(&parse_hash(digits)?)?,
            [b'(', rules @ .., b')'] => {
                // `split` would silently stop at a NUL.
                let rules = words::split(rules).ok().filter(|_| !rules.contains(&0));
                let mut selector = Selector::new(all_channels);
                rules.ok_or(RuleError::Syntax)?.iter().try_for_each(|rule| selector.apply(rule))?;
                self.selectors.push(selector);
            }
            _ => match rule.to_ascii_lowercase().as_slice() {
                b"on" => self.enabled = true,
                b"off" => self.enabled = false,
                b"sanitize-payload" => self.skips_sanitizing = false,
                b"skip-sanitize-payload" => self.skips_sanitizing = true,
                b"nopass" => (self.nopass, self.passwords) = (true, Vec::new()),
                b"resetpass" => (self.nopass, self.passwords) = (false, Vec::new()),
                b"clearselectors" => self.selectors.truncate(1),
                b"reset" => *self = User::disabled(&self.name, Selector::new(all_channels)),
                _ => self.selectors[0].apply(rule)?,
            },
        }
        Ok(())
    }

    fn add_password(&mut self, hash: Hash) {
        self.nopass = false;
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: &Hash) -> Result<(), RuleError> {
        let index = self.passwords.iter().position(|known| known == hash);
        self.passwords.remove(index.ok_or(RuleError::NoSuchPassword)?);
        Ok(())
    }

    /// The `flags` of ACL GETUSER.
    pub(super) fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.enabled { "on" } else { "off" }];
        flags.extend(self.nopass.then_some("nopass"));
        let skips = self.skips_sanitizing;
        flags.push(if skips { "skip-sanitize-payload" } else { "sanitize-payload" });
        flags
    }

    /// The words of its line in ACL LIST. `in_selector` transforms each rule in parentheses.
    pub(super) fn describe(&self, in_selector: fn(Vec<u8>) -> Vec<u8>) -> Vec<Vec<u8>> {
        let mut words = vec![b"user".to_vec(), self.name.to_vec()];
        words.extend(self.flags().into_iter().map(Vec::from));
        words.extend(
            self.passwords
                .iter()
                .map(|hash| format!("#{}", base16ct::lower::encode_string(hash)).into_bytes()),
        );
        words.extend(self.selectors[0].rules());
        for selector in &self.selectors[1..] {
            let first = words.len();
            words.extend(selector.rules().map(in_selector));
            words[first].insert(0, b'(');
            words.last_mut().expect("a selector has rules").push(b')');
        }
        words
    }
}

/// Joins the arguments from an opening to a closing parenthesis into one rule.
fn join_selectors(mut arguments: &[&[u8]]) -> Result<Vec<Vec<u8>>, InvalidRule> {
    let mut rules = Vec::new();
    while let Some(first) = arguments.first() {
        let last = if first.starts_with(b"(") {
            arguments.iter().position(|word| word.ends_with(b")"))
        } else {
            Some(0)
        };
        let error = RuleError::UnmatchedParenthesis;
        let last = last.ok_or_else(|| InvalidRule { rule: first.to_vec(), error })?;
        rules.push(arguments[..=last].join(&b' '));
        arguments = &arguments[last + 1..];
    }
    Ok(rules)
}

/// Whether a name or pattern has a byte that would end it in a file.
pub(super) fn has_spaces(text: &[u8]) -> bool {
    text.iter().any(|byte| matches!(byte, 0 | b' ' | b'\t'..=b'\r'))
}

pub(super) fn hash(password: &[u8]) -> Hash {
    Sha256::digest(password).into()
}

pub(super) fn parse_hash(digits: &[u8]) -> Result<Hash, RuleError> {
    let bytes = base16ct::lower::decode_vec(digits).ok();
    bytes.and_then(|bytes| bytes.try_into().ok()).ok_or(RuleError::BadHash)
}
