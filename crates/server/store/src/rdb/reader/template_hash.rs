//! Incremental decoding of Redis 8.10's hash templates, and of the hashes that use them. These
//! become ordinary hashes.
//!
//! ```text
//! template:           ID, n, name * n
//! file, listpack:     listpack of (ID, value * n)
//! file, array:        ID, value * n
//! payload, listpack:  names, listpack of (ID, value * n)
//! payload, array:     names, value * n
//! names:              0, listpack of name * n  |  1, n, name * n
//! ```

use super::super::build::{Builder, CollectionError};
use super::super::error::ErrorKind;
use super::super::format::{code, opcode};
use super::{Fields, Loaded, Settings, Target};
use crate::pack::{self, Element};
use std::collections::BTreeMap;
use std::sync::Arc;
use wire::number::parse_u64;

/// The field names of a file's templates, by ID.
pub(super) type Templates = BTreeMap<u64, Arc<Vec<Vec<u8>>>>;

/// A partially decoded template or hash.
#[derive(Debug)]
pub(super) struct TemplateDecoder {
    code: u8,
    step: Step,
    id: u64,
    names: Arc<Vec<Vec<u8>>>,
    values: Vec<Vec<u8>>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Id,
    Format,
    PackedNames,
    NameCount,
    /// This many remain.
    Names(u64),
    PackedValues,
    Values,
}

type Next = Result<Step, CollectionError>;

fn elements(listpack: &[u8]) -> Result<Vec<Vec<u8>>, CollectionError> {
    let (entries, _) = pack::from_listpack(listpack).ok_or(CollectionError::Encoding)?;
    Ok(pack::iter_entries(entries).map(Element::to_vec).collect())
}

impl TemplateDecoder {
    /// Creates a decoder for the opcode of a template, or for one of the four types.
    pub(super) fn new(code: u8) -> Self {
        let step = match code {
            code::HASH_TEMPLATE_LISTPACK | code::HASH_TEMPLATE_ARRAY => Step::Format,
            code::HASH_TEMPLATE_LISTPACK_REF => Step::PackedValues,
            _ => Step::Id,
        };
        TemplateDecoder { code, step, id: 0, names: Arc::default(), values: Vec::new() }
    }

    /// Reads a template into `fields`. Returns false if the input has run out.
    pub(super) fn define(
        &mut self,
        fields: &mut Fields,
        input: &mut &[u8],
    ) -> Result<bool, ErrorKind> {
        let is_complete = self.read(fields, input)?;
        if is_complete && fields.templates.insert(self.id, Arc::clone(&self.names)).is_some() {
            Err(CollectionError::Template.of_type(self.code))
        } else {
            Ok(is_complete)
        }
    }

    /// Consumes input until it runs out or the hash is complete.
    pub(super) fn next(
        &mut self,
        fields: &mut Fields,
        settings: &Settings,
        input: &mut &[u8],
    ) -> Result<Option<Loaded>, ErrorKind> {
        let hash = self.read(fields, input)?.then(|| self.build(settings));
        hash.transpose().map_err(|fault| fault.of_type(self.code))
    }

    fn read(&mut self, fields: &mut Fields, input: &mut &[u8]) -> Result<bool, ErrorKind> {
        let is_template = self.code == opcode::HASH_TEMPLATE;
        loop {
            let next = match self.step {
                Step::Values if is_template || self.values.len() == self.names.len() => {
                    return Ok(true);
                }
                Step::Id | Step::Format | Step::NameCount => {
                    fields.number(input)?.map(|number| self.take_number(number, &fields.templates))
                }
                _ => {
                    let text = fields.text(Target::Bytes, input)?.map(Loaded::into_bytes);
                    text.map(|text| self.take_text(text, &fields.templates))
                }
            };
            let Some(next) = next else { return Ok(false) };
            self.step = next.map_err(|fault| fault.of_type(self.code))?;
        }
    }

    fn take_number(&mut self, number: u64, templates: &Templates) -> Next {
        match (self.step, number) {
            (Step::Id, id) if self.code == opcode::HASH_TEMPLATE => {
                self.id = id;
                Ok(Step::NameCount)
            }
            (Step::Id, id) => self.look_up(id, templates).map(|()| Step::Values),
            (Step::Format, 0) => Ok(Step::PackedNames),
            (Step::Format, 1) => Ok(Step::NameCount),
            (Step::NameCount, 1..) => Ok(Step::Names(number)),
            _ => Err(CollectionError::Template),
        }
    }

    fn take_text(&mut self, text: Vec<u8>, templates: &Templates) -> Next {
        match self.step {
            Step::PackedNames => self.names = Arc::new(elements(&text)?),
            Step::Names(left) => {
                Arc::make_mut(&mut self.names).push(text);
                if left > 1 {
                    return Ok(Step::Names(left - 1));
                }
            }
            Step::PackedValues => return self.take_values(elements(&text)?, templates),
            _ => self.values.push(text),
        }
        let is_packed = self.code == code::HASH_TEMPLATE_LISTPACK;
        Ok(if is_packed { Step::PackedValues } else { Step::Values })
    }

    fn take_values(&mut self, mut all: Vec<Vec<u8>>, templates: &Templates) -> Next {
        let id = all.first().and_then(|id| parse_u64(id)).ok_or(CollectionError::Template)?;
        if self.code == code::HASH_TEMPLATE_LISTPACK_REF {
            self.look_up(id, templates)?;
        }
        self.values = all.split_off(1);
        let is_matched = self.values.len() == self.names.len();
        is_matched.then_some(Step::Values).ok_or(CollectionError::Template)
    }

    fn look_up(&mut self, id: u64, templates: &Templates) -> Result<(), CollectionError> {
        self.names = Arc::clone(templates.get(&id).ok_or(CollectionError::Template)?);
        Ok(())
    }

    fn build(&self, settings: &Settings) -> Result<Loaded, CollectionError> {
        let builder = Builder::new(code::HASH, self.names.len() as u64, settings);
        let mut builder = builder.ok_or(CollectionError::Encoding)?;
        let mut pairs = self.names.iter().zip(&self.values);
        pairs.try_for_each(|(name, value)| builder.add_pair(name, value, settings))?;
        builder.finish(settings)
    }
}
