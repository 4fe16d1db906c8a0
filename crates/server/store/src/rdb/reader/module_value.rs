//! Decodes a module value of a supported type, after its ID: one string between two opcodes.

use super::super::build::CollectionError;
use super::super::error::ErrorKind;
use super::super::format::{code, module};
use super::fields::Fields;
use super::{Loaded, Target};
use crate::module::Load;
use crate::value::Large;

#[derive(Debug)]
pub(super) struct ModuleDecoder {
    load: Load,
    step: Step,
}

/// What comes next.
#[derive(Debug)]
enum Step {
    Opcode,
    Encoding,
    End(Vec<u8>),
}

impl ModuleDecoder {
    pub(super) fn new(load: Load) -> Self {
        ModuleDecoder { load, step: Step::Opcode }
    }

    /// Consumes input until it runs out or the value is complete. With [`Target::Nothing`], it only
    /// looks for the end of the value.
    pub(super) fn next(
        &mut self,
        fields: &mut Fields,
        target: Target,
        input: &mut &[u8],
    ) -> Result<Option<Loaded>, ErrorKind> {
        let corrupt = || CollectionError::Encoding.of_type(code::MODULE);
        loop {
            self.step = match &self.step {
                Step::Opcode => match fields.number(input)? {
                    None => return Ok(None),
                    Some(module::STRING) => Step::Encoding,
                    Some(_) => return Err(corrupt()),
                },
                Step::Encoding => match fields.text(target, input)? {
                    None => return Ok(None),
                    Some(text) => Step::End(text.into_bytes()),
                },
                Step::End(encoding) => {
                    return match fields.number(input)? {
                        None => Ok(None),
                        Some(module::END) if matches!(target, Target::Nothing) => {
                            Ok(Some(Loaded::Bytes(Vec::new())))
                        }
                        Some(module::END) => {
                            let value = (self.load)(encoding).ok_or_else(corrupt)?;
                            Ok(Some(Loaded::Large(Large::Module(value))))
                        }
                        Some(_) => Err(corrupt()),
                    };
                }
            };
        }
    }
}
