//! What modules have written, read to its end: what a check of a file needs.

use super::super::error::ErrorKind;
use super::super::format::{code, module};
use super::fields::Fields;
use super::{Item, Target};

/// What it consists of.
#[derive(Clone, Copy, Debug)]
enum Part {
    Text,
    Number,
    /// A number that must say that another one follows.
    Unsigned,
    Four,
    Eight,
    /// The type of the next field, or the end.
    Next,
}
use Part::{Eight, Four, Next, Number, Text, Unsigned};

/// A value being passed over.
#[derive(Debug)]
pub(super) struct Passage {
    /// The first number, which is a module's name.
    first: Option<u64>,
    /// What is known to come.
    parts: &'static [Part],
}

impl Passage {
    /// Through a value of this type, if it is one that can be passed over.
    pub(super) fn new(number: u8) -> Option<Self> {
        (number == code::MODULE).then_some(Passage { first: None, parts: &[Number, Next] })
    }

    /// Through what a module keeps beside the keys: it says when it is to be read.
    pub(super) fn beside() -> Self {
        Passage { first: None, parts: &[Number, Unsigned, Number, Next] }
    }

    /// Goes on, until the input ends or the value does.
    pub(super) fn next(
        &mut self,
        fields: &mut Fields,
        input: &mut &[u8],
    ) -> Result<Option<()>, ErrorKind> {
        while let [part, rest @ ..] = self.parts {
            let number = match part {
                Text => fields.text(Target::Nothing, input)?.map(|_| 0),
                Four => fields.array::<4>(input).map(|_| 0),
                Eight => fields.array::<8>(input).map(|_| 0),
                Number | Unsigned | Next => fields.number(input)?,
            };
            let Some(number) = number else { return Ok(None) };
            self.first.get_or_insert(number);
            self.parts = match part {
                Next => written(number)?,
                Unsigned if number != module::UNSIGNED => return Err(ErrorKind::BadLength),
                _ => rest,
            };
        }
        Ok(Some(()))
    }

    /// What a module kept, once it has been read.
    pub(super) fn module(&self) -> Item {
        Item::ModuleAux { module: module_name(self.first.unwrap_or_default()) }
    }
}

/// What comes after a module has announced a field.
fn written(number: u64) -> Result<&'static [Part], ErrorKind> {
    Ok(match number {
        module::END => &[],
        module::SIGNED | module::UNSIGNED => &[Number, Next],
        module::FLOAT => &[Four, Next],
        module::DOUBLE => &[Eight, Next],
        module::STRING => &[Text, Next],
        _ => return Err(ErrorKind::BadLength),
    })
}

/// Nine characters of six bits each; the ten lowest bits are a version.
fn module_name(number: u64) -> String {
    const CHARACTERS: &[u8; 64] =
        b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let character = |at: u32| CHARACTERS[(number >> (10 + 6 * at)) as usize & 63];
    (0..9).rev().map(|at| char::from(character(at))).collect()
}
