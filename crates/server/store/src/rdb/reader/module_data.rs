//! Skips module data, so that an RDB check can continue past it.

use super::super::error::ErrorKind;
use super::super::format::{code, module};
use super::fields::Fields;
use super::{Item, Target};

/// A field of module data.
#[derive(Clone, Copy, Debug)]
enum Part {
    Text,
    Number,
    /// An opcode that must announce an unsigned number.
    Unsigned,
    Four,
    Eight,
    /// The type of the next field, or the end.
    Next,
}
use Part::{Eight, Four, Next, Number, Text, Unsigned};

/// State for skipping one module value or auxiliary record.
#[derive(Debug)]
pub(super) struct ModuleSkipper {
    /// The first number: the module type ID.
    first: Option<u64>,
    /// The fields expected next.
    parts: &'static [Part],
}

impl ModuleSkipper {
    /// Creates a skipper if this RDB type is a module value.
    pub(super) fn new(number: u8) -> Option<Self> {
        (number == code::MODULE).then_some(ModuleSkipper { first: None, parts: &[Number, Next] })
    }

    /// Creates a skipper for auxiliary module data, which starts with a "when" field.
    pub(super) fn for_aux() -> Self {
        ModuleSkipper { first: None, parts: &[Number, Unsigned, Number, Next] }
    }

    /// Consumes input until it runs out or the value ends.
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

    /// Returns the item for the skipped auxiliary data.
    pub(super) fn module(&self) -> Item {
        Item::ModuleAux { module: module_name(self.first.unwrap_or_default()) }
    }
}

/// Returns the fields that follow a module opcode.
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

/// The name of the module type with this ID, for errors.
pub(in crate::rdb) fn module_type(id: u64) -> String {
    match module_name(id).as_str() {
        "vectorset" => String::from("vector set"),
        name => format!("module value ({name})"),
    }
}

/// Nine characters of six bits each; the ten lowest bits are a version.
fn module_name(number: u64) -> String {
    const CHARACTERS: &[u8; 64] =
        b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let character = |at: u32| CHARACTERS[(number >> (10 + 6 * at)) as usize & 63];
    (0..9).rev().map(|at| char::from(character(at))).collect()
}
