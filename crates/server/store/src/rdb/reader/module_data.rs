//! Skips module data, so that an RDB check can continue past it.

use super::super::error::ErrorKind;
use super::super::format::module;
use super::super::module_id::ModuleId;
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
    /// Creates a skipper for a module value whose ID has been read.
    pub(super) fn for_value(id: ModuleId) -> Self {
        ModuleSkipper { first: Some(id.0), parts: &[Next] }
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
        Item::ModuleAux { module: ModuleId(self.first.unwrap_or_default()).name() }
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
