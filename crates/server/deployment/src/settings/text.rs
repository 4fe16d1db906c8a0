//! The text form of the settings, for their file and for DEPLOYMENT MERGE.

use super::{Entry, Key, Settings, Stamp, Version};
use lossless::entries;
use std::fmt;
use wire::percent::{self, AsciiSet, CONTROLS};

const DELETED: &str = "deleted";

/// Makes any bytes one word of printable ASCII, by `%XX`.
pub fn escape(bytes: &[u8]) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b',');
    percent::encode(bytes, ESCAPED).collect()
}

pub(crate) fn unescape(word: &str) -> Option<Vec<u8>> {
    percent::decode(word.as_bytes())
}

fn hexadecimal(word: &str) -> Option<u64> {
    u64::from_str_radix(word, 16).ok()
}

/// A name or a value. The `=` makes an empty one a word.
fn text(word: &str) -> Option<Vec<u8>> {
    unescape(word.strip_prefix('=')?)
}

impl Version {
    pub(crate) fn parse(word: &str) -> Option<Self> {
        let (number, nonce) = word.split_once('-')?;
        Some(Version { number: number.parse().ok()?, nonce: hexadecimal(nonce)? })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}", self.number, self.nonce)
    }
}

impl Stamp {
    pub(crate) fn parse(words: &str) -> Option<Self> {
        let (version, reserved) = words.split_once(char::is_whitespace)?;
        Some(Stamp {
            version: Version::parse(version)?,
            reserved: Version::parse(reserved.trim())?,
        })
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.version, self.reserved)
    }
}

impl Key {
    fn parse(kind: &str, name: &str) -> Option<Self> {
        if kind.eq_ignore_ascii_case("user") {
            Some(Key::User(text(name)?))
        } else {
            String::from_utf8(text(name)?).ok().map(Key::Directive)
        }
    }

    /// `directive` or `user`.
    pub fn kind(&self) -> &'static str {
        match self {
            Key::Directive(_) => "directive",
            Key::User(_) => "user",
        }
    }

    /// The name of the directive or the user.
    pub fn name(&self) -> &[u8] {
        match self {
            Key::Directive(name) => name.as_bytes(),
            Key::User(name) => name,
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), escape(self.name()))
    }
}

impl Settings {
    /// Parses the text form. Lines of later releases are ignored.
    ///
    /// # Errors
    /// Why the text is damaged.
    pub fn parse(content: &[u8]) -> Result<Self, String> {
        let (mut settings, mut is_complete) = (Settings::default(), false);
        for line in entries::read(content)? {
            settings.read_line(&line.keyword, &line.rest).ok_or_else(|| line.invalid())?;
            is_complete = line.keyword == "version";
        }
        if is_complete { Ok(settings) } else { Err("it does not end with a version".into()) }
    }

    fn read_line(&mut self, keyword: &str, rest: &str) -> Option<()> {
        match (keyword, &rest.split_whitespace().collect::<Vec<_>>()[..]) {
            ("version", _) => self.stamp = Stamp::parse(rest)?,
            ("hash-seed", [seed]) => self.hash_seed = String::from_utf8(text(seed)?).ok()?,
            ("overruled", &[kind, name]) => {
                self.entries.get_mut(&Key::parse(kind, name)?)?.is_overruled = true;
            }
            ("values", [stated]) if hexadecimal(stated)? != u64::from(self.values_checksum()) => {
                return None;
            }
            ("directive" | "user", &[name, version, replaced, replaced_here, value]) => {
                let key = Key::parse(keyword, name)?;
                let is_deleted = value.eq_ignore_ascii_case(DELETED);
                let entry = Entry {
                    value: if is_deleted { None } else { Some(text(value)?) },
                    version: Version::parse(version)?,
                    replaced: hexadecimal(replaced)?,
                    replaced_here: Some(hexadecimal(replaced_here)?),
                    is_overruled: false,
                };
                self.entries.insert(key, entry);
            }
            ("hash-seed" | "directive" | "user", _) => return None,
            _ => {}
        }
        Some(())
    }

    /// The file's own checksum ignores case, but the case of a name or a value matters.
    fn values_checksum(&self) -> u32 {
        let values = self
            .entries
            .iter()
            .flat_map(|(key, entry)| [key.name(), entry.value.as_deref().unwrap_or_default()]);
        entries::exact_checksum([self.hash_seed.as_bytes()].into_iter().chain(values))
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "hash-seed ={}", escape(self.hash_seed.as_bytes()))?;
        for (key, Entry { value, version, replaced, replaced_here, is_overruled }) in &self.entries
        {
            let (kind, name) = (key.kind(), escape(key.name()));
            let here = replaced_here.unwrap_or(*replaced);
            let value =
                value.as_ref().map_or(DELETED.into(), |value| format!("={}", escape(value)));
            writeln!(f, "{kind} ={name} {version} {replaced:x} {here:x} {value}")?;
            if *is_overruled {
                writeln!(f, "overruled {kind} ={name}")?;
            }
        }
        writeln!(f, "values {:08x}", self.values_checksum())?;
        writeln!(f, "version {}", self.stamp)
    }
}
