//! A selector: the commands, keys, channels and databases that may be used together in one request.

use super::databases::AllowedDatabases;
use super::names::{self, Target};
use super::user::{RuleError, has_spaces};
use wire::command::{self, Command, CommandId};
use wire::glob;

/// Permission to read a key's value.
pub(super) const READ: u8 = 1;
/// Permission to change a key.
pub(super) const WRITE: u8 = 2;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Selector {
    /// One bit per command ID.
    commands: [u64; command::COUNT.div_ceil(64)],
    /// Commands that are allowed only with this first argument.
    first_arguments: Vec<(CommandId, Box<[u8]>)>,
    /// `+@all` or `-@all`, and the later command rules that still have an effect.
    command_rules: Vec<Vec<u8>>,
    /// The patterns with their permissions; `None`: `allkeys`.
    keys: Option<Vec<(Pattern, u8)>>,
    /// `None`: `allchannels`.
    channels: Option<Vec<Pattern>>,
    /// `None`: `alldbs`.
    pub(super) databases: Option<AllowedDatabases>,
}

/// A glob pattern.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Pattern {
    text: Box<[u8]>,
    /// It is a literal and a star, as most are.
    is_prefix: bool,
}

impl Pattern {
    fn new(text: &[u8]) -> Result<Self, RuleError> {
        let is_prefix = matches!(text, [start @ .., b'*'] if glob::is_literal(start));
        let pattern = Pattern { text: text.into(), is_prefix: is_prefix && text.len() > 1 };
        if has_spaces(text) { Err(RuleError::Syntax) } else { Ok(pattern) }
    }

    #[inline]
    fn matches(&self, name: &[u8]) -> bool {
        if self.is_prefix {
            name.starts_with(&self.text[..self.text.len() - 1])
        } else {
            glob::matches(&self.text, name)
        }
    }
}

impl Selector {
    /// Allows no command and no key.
    pub(super) fn new(all_channels: bool) -> Self {
        Selector {
            commands: [0; _],
            first_arguments: Vec::new(),
            command_rules: vec![b"-@all".into()],
            keys: Some(Vec::new()),
            channels: (!all_channels).then(Vec::new),
            databases: None,
        }
    }

    pub(super) fn unrestricted() -> Self {
        let mut selector = Selector { keys: None, ..Selector::new(true) };
        selector.reset_commands(true);
        selector
    }

    pub(super) fn is_unrestricted(&self) -> bool {
        self.keys.is_none()
            && self.channels.is_none()
            && self.databases.is_none()
            && self.commands == [u64::MAX; _]
    }

    #[inline]
    pub(super) fn allows_command(&self, id: CommandId, args: &[&[u8]]) -> bool {
        let is_allowed = |(allowed, first): &(CommandId, Box<[u8]>)| {
            *allowed == id && args.get(1).is_some_and(|arg| arg.eq_ignore_ascii_case(first))
        };
        self.commands[id as usize / 64] >> (id as usize % 64) & 1 != 0
            || self.first_arguments.iter().any(is_allowed)
    }

    pub(super) fn has_all_keys(&self) -> bool {
        self.keys.is_none()
    }

    /// Whether one pattern grants all of `needed` for this key.
    #[inline]
    pub(super) fn allows_key(&self, key: &[u8], needed: u8) -> bool {
        let grants = |(pattern, has): &(Pattern, u8)| needed & !has == 0 && pattern.matches(key);
        self.keys.as_ref().is_none_or(|keys| keys.iter().any(grants))
    }

    pub(super) fn allows_every_key(&self, access: u8) -> bool {
        let grants = |(pattern, has): &(Pattern, u8)| has & access != 0 && *pattern.text == *b"*";
        self.keys.as_ref().is_none_or(|keys| keys.iter().any(grants))
    }

    /// Whether one pattern grants `access` to every key that begins with `prefix`.
    pub(super) fn allows_prefix(&self, prefix: &[u8], access: u8) -> bool {
        let grants = |(pattern, has): &(Pattern, u8)| {
            has & access != 0 && pattern.is_prefix && pattern.matches(prefix)
        };
        self.allows_every_key(access) || self.keys.iter().flatten().any(grants)
    }

    /// A pattern of PSUBSCRIBE must equal an allowed pattern.
    pub(super) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let grants =
            |own: &Pattern| if is_pattern { *own.text == *name } else { own.matches(name) };
        self.channels.as_ref().is_none_or(|channels| channels.iter().any(grants))
    }
}

/// Rules.
impl Selector {
    pub(super) fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let lowercase = rule.to_ascii_lowercase();
        match lowercase.as_slice() {
            b"allkeys" | b"~*" => self.keys = None,
            b"resetkeys" => self.keys = Some(Vec::new()),
            b"allchannels" | b"&*" => self.channels = None,
            b"resetchannels" => self.channels = Some(Vec::new()),
            b"allcommands" | b"+@all" => self.reset_commands(true),
            b"nocommands" | b"-@all" => self.reset_commands(false),
            b"alldbs" => self.databases = None,
            b"resetdbs" => self.databases = Some(AllowedDatabases::default()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Some(AllowedDatabases::parse(list)?),
            [b'~' | b'%', ..] => self.add_keys(rule)?,
            [b'&', ..] => {
                let channels = self.channels.as_mut().ok_or(RuleError::AfterAllChannels)?;
                let pattern = Pattern::new(&rule[1..])?;
                if !channels.contains(&pattern) {
                    channels.push(pattern);
                }
            }
            [sign @ (b'+' | b'-'), name @ ..] => {
                self.change_commands(names::resolve(name, *sign == b'+')?, *sign == b'+');
                // The rule supersedes earlier ones for the same name and for its subcommands.
                self.command_rules.retain(|earlier| {
                    !matches!(earlier[1..].strip_prefix(name), Some([] | [b'|', ..]))
                });
                self.command_rules.push(lowercase);
            }
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    /// Adds `~pattern` or `%permissions~pattern`.
    fn add_keys(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let keys = self.keys.as_mut().ok_or(RuleError::AfterAllKeys)?;
        let mut parts = rule.splitn(2, |byte| *byte == b'~');
        let granted = match parts.next().unwrap_or_default().to_ascii_lowercase().as_slice() {
            b"" | b"%rw" | b"%wr" => READ | WRITE,
            b"%r" => READ,
            b"%w" => WRITE,
            _ => return Err(RuleError::Syntax),
        };
        let pattern = Pattern::new(parts.next().unwrap_or_default())?;
        match keys.iter_mut().find(|(known, _)| *known == pattern) {
            Some((_, has)) => *has |= granted,
            None => keys.push((pattern, granted)),
        }
        Ok(())
    }

    fn reset_commands(&mut self, allow: bool) {
        self.commands.fill(if allow { u64::MAX } else { 0 });
        self.first_arguments.clear();
        self.command_rules = vec![if allow { b"+@all" } else { b"-@all" }.into()];
    }

    fn change_commands(&mut self, target: Target<'_>, allow: bool) {
        match target {
            Target::Command(spec) => self.change_command(spec, allow),
            Target::Category(bit) => {
                let members = command::all().iter().filter(|spec| spec.categories.has(bit));
                members.for_each(|spec| self.change_command(spec, allow));
            }
            Target::FirstArgument(id, first) => {
                let entry = (id, first.into());
                if !self.first_arguments.contains(&entry) {
                    self.first_arguments.push(entry);
                }
            }
            Target::Absent => {}
        }
    }

    fn change_command(&mut self, spec: &Command, allow: bool) {
        self.first_arguments.retain(|(id, _)| *id != spec.id);
        for id in spec.subcommands.iter().chain([&spec.id]) {
            let (word, bit) = (&mut self.commands[*id as usize / 64], 1 << (*id as usize % 64));
            *word = if allow { *word | bit } else { *word & !bit };
        }
    }
}

/// Descriptions.
impl Selector {
    /// Rules that recreate it, whatever `acl-pubsub-default` is.
    pub(super) fn rules(&self) -> impl Iterator<Item = Vec<u8>> {
        let reset = self.channels.is_some().then(|| b"resetchannels".to_vec());
        let patterns = self.key_rules().into_iter().chain(reset).chain(self.channel_rules());
        // Redis rejects `alldbs`, which is the default.
        let databases =
            self.databases.iter().map(|databases| databases.rule().unwrap_or(b"resetdbs".into()));
        patterns.chain(databases).chain(self.command_rules.iter().cloned())
    }

    pub(super) fn command_rules(&self) -> &[Vec<u8>] {
        &self.command_rules
    }

    pub(super) fn key_rules(&self) -> Vec<Vec<u8>> {
        let Some(keys) = &self.keys else { return vec![b"~*".into()] };
        let rule = |(pattern, has): &(Pattern, u8)| {
            let prefix = match *has {
                READ => "%R~",
                WRITE => "%W~",
                // `~*` would be read back as `allkeys`, which no other pattern may follow.
                _ if *pattern.text == *b"*" && keys.len() > 1 => "%RW~",
                _ => "~",
            };
            [prefix.as_bytes(), &pattern.text].concat()
        };
        keys.iter().map(rule).collect()
    }

    pub(super) fn channel_rules(&self) -> Vec<Vec<u8>> {
        let Some(channels) = &self.channels else { return vec![b"&*".into()] };
        channels.iter().map(|pattern| [b"&", &*pattern.text].concat()).collect()
    }
}
