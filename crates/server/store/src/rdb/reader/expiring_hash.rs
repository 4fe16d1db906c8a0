//! Incremental decoding of a hash with field expiries, in the formats of Redis 7.4 and Valkey 9.
//!
//! ```text
//! Redis, table:    [least expiry], n, (expiry - least + 1 or 0, field, value) * n
//! Redis, listpack: [least expiry], listpack of (field, value, expiry or 0) * n
//! Valkey:          n, (field, value, expiry or -1) * n
//! ```
//!
//! Pre-releases of Redis 7.4 have no least expiry, and absolute times.

use super::super::build::{Builder, CollectionError};
use super::super::error::ErrorKind;
use super::super::format::{VALKEY, code};
use super::{Fields, Loaded, Settings, Target};
use crate::hash::{ExpiringHash, FieldChange};
use crate::pack;
use wire::number::parse_i64;

/// A partially decoded hash.
#[derive(Debug)]
pub(super) struct ExpiringHashDecoder {
    code: u8,
    is_valkey: bool,
    hash: ExpiringHash,
    step: Step,
    least: Option<u64>,
    /// Fields still to read.
    left: u64,
    /// What has been read of the current field.
    field: (Vec<u8>, Vec<u8>, Option<u64>),
    /// Further fields are dropped.
    pub(super) is_discarded: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Least,
    Listpack,
    Count,
    RedisExpiry,
    Field,
    Value,
    ValkeyExpiry,
    Done,
}

impl ExpiringHashDecoder {
    /// Creates a decoder if the type is that of such a hash in this RDB version.
    pub(super) fn new(code: u8, version: u32) -> Option<Self> {
        let is_valkey = version >= VALKEY;
        let step = match code {
            code::HASH_EXPIRING_VALKEY => Step::Count,
            _ if is_valkey => return None,
            code::HASH_LISTPACK_EXPIRING_PRE_RELEASE => Step::Listpack,
            code::HASH_EXPIRING | code::HASH_LISTPACK_EXPIRING => Step::Least,
            _ => return None,
        };
        let (hash, least, left, field, is_discarded) = Default::default();
        Some(ExpiringHashDecoder { code, is_valkey, hash, step, least, left, field, is_discarded })
    }

    /// Bytes of memory held for it.
    pub(super) fn held(&self) -> usize {
        self.hash.view().footprint()
    }

    /// Consumes input until it runs out or the hash is complete.
    pub(super) fn next(
        &mut self,
        fields: &mut Fields,
        settings: &Settings,
        input: &mut &[u8],
    ) -> Result<Option<Loaded>, ErrorKind> {
        while !matches!(self.step, Step::Done) {
            let Some(step) = self.step(fields, settings, input)? else { return Ok(None) };
            self.step = step.map_err(|fault| fault.of_type(self.code))?;
        }
        self.finish(settings).map(Some).map_err(|fault| fault.of_type(self.code))
    }

    /// Reads one item, and returns the next step; `None` if the input ran out.
    fn step(
        &mut self,
        fields: &mut Fields,
        settings: &Settings,
        input: &mut &[u8],
    ) -> Result<Option<Result<Step, CollectionError>>, ErrorKind> {
        let mut text = || Ok(fields.text(Target::Bytes, input)?.map(Loaded::into_bytes));
        Ok(match self.step {
            Step::Listpack => text()?.map(|bytes| self.take_listpack(&bytes, settings)),
            Step::Field => text()?.map(|field| {
                self.field.0 = field;
                Ok(Step::Value)
            }),
            Step::Value => text()?.map(|value| {
                self.field.1 = value;
                if self.is_valkey { Ok(Step::ValkeyExpiry) } else { self.add_field(settings) }
            }),
            Step::Least => fields.array(input).map(|bytes| {
                self.least = Some(u64::from_le_bytes(bytes));
                Ok(if self.code == code::HASH_EXPIRING { Step::Count } else { Step::Listpack })
            }),
            Step::Count => fields.number(input)?.map(|count| {
                self.left = count;
                Ok(self.next_field())
            }),
            Step::RedisExpiry => fields.number(input)?.map(|number| {
                let absolute = || self.least.unwrap_or(1).checked_add(number - 1);
                let at = (number > 0).then(|| absolute().and_then(|at| i64::try_from(at).ok()));
                self.field.2 = at.map(expiry).transpose()?;
                Ok(Step::Field)
            }),
            Step::ValkeyExpiry => fields.array(input).map(i64::from_le_bytes).map(|at| {
                self.field.2 = (at != -1).then(|| expiry(Some(at))).transpose()?;
                self.add_field(settings)
            }),
            Step::Done => None,
        })
    }

    fn next_field(&self) -> Step {
        match self.left {
            0 => Step::Done,
            _ if self.is_valkey => Step::Field,
            _ => Step::RedisExpiry,
        }
    }

    fn add_field(&mut self, settings: &Settings) -> Result<Step, CollectionError> {
        let (field, value, expires) = std::mem::take(&mut self.field);
        let put = FieldChange::Put(value[..].into(), expires, &settings.thresholds);
        if !self.is_discarded && !self.hash.apply(settings.hasher, &field, put) {
            return Err(CollectionError::Duplicate);
        }
        self.left = self.left.saturating_sub(1);
        Ok(self.next_field())
    }

    fn take_listpack(
        &mut self,
        bytes: &[u8],
        settings: &Settings,
    ) -> Result<Step, CollectionError> {
        if self.is_discarded {
            return Ok(Step::Done);
        }
        let (entries, len) = pack::from_listpack(bytes).ok_or(CollectionError::Encoding)?;
        if !len.is_multiple_of(3) {
            return Err(CollectionError::Odd);
        }
        let mut elements = pack::iter_entries(entries);
        while let [Some(field), Some(value), Some(at)] = [(); 3].map(|()| elements.next()) {
            let at = at.with(parse_i64);
            let expires = (at != Some(0)).then(|| expiry(at)).transpose()?;
            self.field = (field.to_vec(), value.to_vec(), expires);
            self.add_field(settings)?;
        }
        Ok(Step::Done)
    }

    fn finish(&mut self, settings: &Settings) -> Result<Loaded, CollectionError> {
        let hash = std::mem::take(&mut self.hash);
        if hash.view().next_expiry().is_some() {
            return Ok(hash.finish());
        }
        let hash = hash.view();
        // Redis keeps the type after the last expiry is gone.
        let builder = Builder::new(code::HASH, hash.len() as u64, settings);
        let (mut builder, mut result) = (builder.ok_or(CollectionError::Encoding)?, Ok(()));
        hash.each(|field, value| {
            let add =
                |field: &[u8]| value.element.with(|text| builder.add_pair(field, text, settings));
            result = result.and(field.with(add));
        });
        result.and(builder.finish(settings))
    }
}

/// Validates a time. An expiry of 0 cannot be stored, but 1 has passed as well.
fn expiry(at: Option<i64>) -> Result<u64, CollectionError> {
    at.and_then(|at| u64::try_from(at).ok()).map(|at| at.max(1)).ok_or(CollectionError::Expiry)
}
