//! Parses JSON text. `serde_json` reads the syntax, and has the same error messages as Redis.

use std::fmt;

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use crate::Error;
use crate::limits::{MAX_DEPTH, MAX_SIZE, MAX_STORED_DEPTH};
use crate::number::Number;
use crate::value::builder::Builder;
use crate::value::{Value, packed};

/// A value and how deeply it is nested.
pub(crate) struct Parsed {
    pub(crate) value: Value,
    /// 0 for a scalar.
    pub(crate) depth: usize,
}

/// Parses a client's text.
pub(crate) fn argument(text: &[u8]) -> Result<Parsed, Error> {
    if text.len() > MAX_SIZE {
        return Err(Error::TooLarge);
    }
    let text = str::from_utf8(text).map_err(|error| {
        Error::InvalidText(format!("invalid UTF-8 at byte {}", error.valid_up_to() + 1))
    })?;
    let parsed = parse(text, MAX_DEPTH)?;
    check_size(&parsed.value)?;
    Ok(parsed)
}

pub(crate) fn check_size(value: &Value) -> Result<(), Error> {
    if value.size() > MAX_SIZE { Err(Error::TooLarge) } else { Ok(()) }
}

/// Parses stored text. Valkey stores strings that are not UTF-8, and one of them must not keep a
/// whole file from loading.
pub(crate) fn stored(text: &[u8]) -> Result<Value, Error> {
    let parsed = match str::from_utf8(text) {
        Ok(text) => parse(text, MAX_STORED_DEPTH),
        Err(_) => parse(&String::from_utf8_lossy(text), MAX_STORED_DEPTH),
    };
    Ok(parsed?.value)
}

fn parse(text: &str, max_depth: usize) -> Result<Parsed, Error> {
    let mut parser = Parser { builder: Builder::new(text.len()), depth: 0, deepest: 0, max_depth };
    let mut source = serde_json::Deserializer::from_str(text);
    source.disable_recursion_limit();
    (&mut parser)
        .deserialize(&mut source)
        .and_then(|()| source.end())
        .map_err(|error| Error::InvalidText(error.to_string()))?;
    Ok(Parsed { value: parser.builder.finish(), depth: parser.deepest })
}

struct Parser {
    builder: Builder,
    depth: usize,
    deepest: usize,
    max_depth: usize,
}

impl Parser {
    fn descend<E: de::Error>(&mut self) -> Result<(), E> {
        self.depth += 1;
        self.deepest = self.deepest.max(self.depth);
        if self.depth > self.max_depth {
            Err(E::custom("recursion limit exceeded"))
        } else {
            Ok(())
        }
    }
}

impl<'t> DeserializeSeed<'t> for &mut Parser {
    type Value = ();

    #[inline]
    fn deserialize<D: de::Deserializer<'t>>(self, source: D) -> Result<(), D::Error> {
        source.deserialize_any(self)
    }
}

impl<'t> Visitor<'t> for &mut Parser {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.builder.null();
        Ok(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.builder.boolean(value);
        Ok(())
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.builder.number(Number::Integer(value));
        Ok(())
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.builder.number(Number::from_u64(value));
        Ok(())
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.builder.number(Number::Float(value));
        Ok(())
    }

    /// A string is borrowed from the text only if it has no escapes.
    #[inline]
    fn visit_borrowed_str<E>(self, value: &'t str) -> Result<(), E> {
        self.builder.string(value, true);
        Ok(())
    }

    fn visit_str<E>(self, value: &str) -> Result<(), E> {
        self.builder.string(value, false);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'t>>(self, mut elements: A) -> Result<(), A::Error> {
        self.descend()?;
        let mut array = self.builder.open(packed::ARRAY);
        while elements.next_element_seed(&mut *self)?.is_some() {
            self.builder.add(&mut array);
        }
        self.builder.close(array);
        self.depth -= 1;
        Ok(())
    }

    fn visit_map<A: MapAccess<'t>>(self, mut members: A) -> Result<(), A::Error> {
        self.descend()?;
        let mut object = self.builder.open(packed::OBJECT);
        loop {
            let position = self.builder.position();
            if members.next_key_seed(&mut *self)?.is_none() {
                break;
            }
            self.builder.add_name(&mut object, position);
            members.next_value_seed(&mut *self)?;
            self.builder.add(&mut object);
        }
        self.builder.close(object);
        self.depth -= 1;
        Ok(())
    }
}
