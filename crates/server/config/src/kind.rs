//! The value types of directives: validation and normalisation.

use super::ConfigError;
use wire::number;

/// The type of a directive.
#[derive(Clone, Copy)]
pub enum Kind {
    /// `yes` or `no`.
    Bool,
    /// An integer in this inclusive range.
    Int(i64, i64),
    /// A non-negative integer, which is clamped to this range.
    Within(i64, i64),
    /// Permission bits, in octal.
    Octal,
    /// A size with an optional unit, in this range of bytes.
    Memory(u64, u64),
    /// Bytes, or a percentage of `maxmemory`.
    MemoryOrPercent,
    /// One of these words.
    Enum(&'static [&'static str]),
    /// Any single word of text.
    Text,
    /// A single word, which may be binary.
    Bytes,
    /// Any words.
    Words,
    /// A function that computes the new value from the current one and the arguments.
    Special(fn(&str, &[&str]) -> Result<String, ConfigError>),
}

impl Kind {
    /// Validates and normalises a value.
    ///
    /// # Errors
    /// Redis's error message for an invalid value.
    pub fn normalize(self, current: &[u8], words: &[&[u8]]) -> Result<Vec<u8>, ConfigError> {
        if let Kind::Bytes = self {
            return one(words).map(<[u8]>::to_vec);
        }
        let words: Result<Vec<&str>, _> = words.iter().map(|word| str::from_utf8(word)).collect();
        let words = words.map_err(|_| String::from("argument must be text in UTF-8"))?;
        self.normal_text(&String::from_utf8_lossy(current), &words).map(String::into_bytes)
    }

    fn normal_text(self, current: &str, words: &[&str]) -> Result<String, ConfigError> {
        match self {
            Kind::Bool => boolean(words),
            Kind::Int(least, most) => integer(words, least, most),
            Kind::Within(least, most) => {
                let value = integer(words, 0, i64::from(i32::MAX))?;
                let value = value.parse::<i64>().unwrap_or(most);
                Ok(value.clamp(least, most).to_string())
            }
            Kind::Octal => octal(words),
            Kind::Memory(least, most) => memory(words, least, most),
            Kind::MemoryOrPercent => memory_or_percent(words),
            Kind::Enum(known) => {
                let word = one(words)?.to_ascii_lowercase();
                if known.contains(&word.as_str()) {
                    Ok(word)
                } else {
                    Err(format!("argument(s) must be one of the following: {}", known.join(", ")))
                }
            }
            Kind::Text | Kind::Bytes => one(words).map(String::from),
            Kind::Words => match words {
                [] => Err(wrong_number()),
                words => {
                    let words = words.iter().flat_map(|word| word.split_whitespace());
                    Ok(words.collect::<Vec<_>>().join(" "))
                }
            },
            Kind::Special(read) => read(current, words),
        }
    }

    /// Its name in the documentation.
    pub fn name(self) -> String {
        match self {
            Kind::Bool => String::from("yes or no"),
            Kind::Int(least, most) if most >= i64::from(i32::MAX) => {
                format!("integer from {least}")
            }
            Kind::Int(least, most) => format!("integer, {least} to {most}"),
            Kind::Within(least, most) => format!("integer, brought within {least} and {most}"),
            Kind::Octal => String::from("octal"),
            Kind::Memory(..) => String::from("size"),
            Kind::MemoryOrPercent => String::from("size or percentage"),
            Kind::Enum(known) => known.join(", "),
            Kind::Text => String::from("text"),
            Kind::Bytes => String::from("any bytes"),
            Kind::Words => String::from("words"),
            Kind::Special(_) => String::from("list"),
        }
    }
}

pub(crate) fn wrong_number() -> ConfigError {
    String::from("wrong number of arguments")
}

pub(crate) fn one<'w, T: ?Sized>(words: &[&'w T]) -> Result<&'w T, ConfigError> {
    match words {
        [word] => Ok(word),
        _ => Err(wrong_number()),
    }
}

fn boolean(words: &[&str]) -> Result<String, ConfigError> {
    let word = one(words)?.to_ascii_lowercase();
    match word.as_str() {
        "yes" | "no" => Ok(word),
        _ => Err(String::from("argument must be 'yes' or 'no'")),
    }
}

fn integer(words: &[&str], least: i64, most: i64) -> Result<String, ConfigError> {
    let value = number::parse_i64(one(words)?.as_bytes())
        .ok_or_else(|| String::from("argument couldn't be parsed into an integer"))?;
    if !(least..=most).contains(&value) {
        return Err(format!("argument must be between {least} and {most} inclusive"));
    }
    Ok(value.to_string())
}

fn octal(words: &[&str]) -> Result<String, ConfigError> {
    let value = u32::from_str_radix(one(words)?, 8)
        .map_err(|_| String::from("argument couldn't be parsed as an octal number"))?;
    if value > 0o777 {
        return Err(String::from("argument must be between 0 and 777 inclusive"));
    }
    Ok(format!("{value:o}"))
}

fn memory(words: &[&str], least: u64, most: u64) -> Result<String, ConfigError> {
    let value =
        amount(one(words)?).ok_or_else(|| String::from("argument must be a memory value"))?;
    if !(least..=most).contains(&value) {
        return Err(format!("argument must be between {least} and {most} inclusive"));
    }
    Ok(value.to_string())
}

/// Parses a memory size. An empty string is 0, which scripts with an unset variable rely on.
pub(crate) fn amount(word: &str) -> Option<u64> {
    if word.is_empty() { Some(0) } else { number::parse_memory(word.as_bytes()) }
}

fn memory_or_percent(words: &[&str]) -> Result<String, ConfigError> {
    let Some(percent) = one(words)?.strip_suffix('%') else {
        return memory(words, 0, i64::MAX as u64)
            .map_err(|_| String::from("argument must be a memory or percent value"));
    };
    match number::parse_u64(percent.as_bytes()) {
        Some(percent @ 0..=100) => Ok(format!("{percent}%")),
        Some(_) => Err(String::from("percentage argument must be less or equal to 100")),
        None => Err(String::from("argument must be a memory or percent value")),
    }
}
