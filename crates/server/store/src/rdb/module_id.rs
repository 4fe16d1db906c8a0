//! The number with which a module's data begins: its type's name, and the version of its encoding.

use crate::module::{Load, ModuleType};

/// A name has nine of these characters, of six bits each.
const CHARACTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const NAME_LEN: u32 = 9;
/// The lowest bits.
const VERSION_BITS: u32 = 10;

#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ModuleId(pub(super) u64);

impl ModuleId {
    /// The ID under which the values of a type are saved.
    pub(super) fn of(module_type: &ModuleType) -> Self {
        let name = module_type.name.bytes().fold(0, |bits, character| {
            let index = CHARACTERS.iter().position(|known| *known == character);
            bits << 6 | index.expect("the name of a type has only these characters") as u64
        });
        ModuleId(name << VERSION_BITS | u64::from(module_type.version))
    }

    pub(super) fn name(self) -> String {
        let character = |at: u32| CHARACTERS[(self.0 >> (VERSION_BITS + 6 * at)) as usize & 63];
        (0..NAME_LEN).rev().map(|at| char::from(character(at))).collect()
    }

    fn version(self) -> u16 {
        self.0 as u16 & ((1 << VERSION_BITS) - 1)
    }

    /// The function that decodes such a value, if its type and version are supported.
    pub(super) fn loader(self) -> Option<Load> {
        (ModuleType::named(&self.name())?.loader)(self.version())
    }

    /// Describes a value that cannot be loaded.
    pub(super) fn describe(self) -> String {
        match self.name().as_str() {
            "vectorset" => String::from("vector set"),
            name if ModuleType::named(name).is_some() => {
                format!("module value ({name}, in encoding version {})", self.version())
            }
            name => format!("module value ({name})"),
        }
    }
}
