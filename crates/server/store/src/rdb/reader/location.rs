//! The reader's location in an RDB file, for error reports.

use super::{ErrorKind, Reader, State, opcode};

/// What the reader is reading, or was reading when it failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadLocation<'a> {
    /// The part of the file.
    pub phase: ReadPhase,
    /// The RDB type byte, while reading a key or value.
    pub code: Option<u8>,
    /// The key of the value.
    pub key: Option<&'a [u8]>,
    /// Offset of the incomplete field, or the bytes consumed if there is none.
    pub offset: u64,
}

/// Parts of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadPhase {
    /// The signature and the version.
    Start,
    /// A type byte or opcode, or LRU/LFU metadata.
    Type,
    /// When a key expires.
    Expiry,
    /// A key.
    Key,
    /// A key's value.
    Value,
    /// The checksum at the end.
    Checksum,
    /// A database and its size.
    Length,
    /// An auxiliary field.
    Aux,
    /// Auxiliary data of a module.
    ModuleAux,
    /// A function library.
    Function,
}

impl Reader {
    /// Returns what the reader is reading, or was reading when it failed.
    pub fn location(&self) -> ReadLocation<'_> {
        let key = match &self.state {
            State::Value(key, _) | State::ModuleType(key) | State::Skipping(Some(key), _) => {
                Some(key.as_slice())
            }
            _ => self.failed_key.as_deref(),
        };
        let doing = self.phase(key.is_some());
        let code = matches!(doing, ReadPhase::Key | ReadPhase::Value).then_some(self.code);
        let begun = match (&self.failed, &self.state) {
            (Some(_), _) => 0,
            (None, State::Value(_, value)) => value.begun() + self.fields.begun(),
            (None, _) => self.fields.begun(),
        };
        ReadLocation { phase: doing, code, key, offset: self.offset - begun as u64 }
    }

    fn phase(&self, has_key: bool) -> ReadPhase {
        let kind = self.failed.as_ref().map(|error| &error.kind);
        if self.version == 0 {
            return ReadPhase::Start;
        }
        if matches!(self.state, State::Opcode)
            || matches!(kind, Some(ErrorKind::UnknownOpcode(_) | ErrorKind::FutureType { .. }))
        {
            return ReadPhase::Type;
        }
        match self.code {
            opcode::END => ReadPhase::Checksum,
            opcode::IDLE | opcode::FREQ => ReadPhase::Type,
            opcode::EXPIRES_MS | opcode::EXPIRES_S => ReadPhase::Expiry,
            opcode::SELECT_DB | opcode::RESIZE_DB | opcode::SLOT_INFO => ReadPhase::Length,
            opcode::AUX => ReadPhase::Aux,
            opcode::MODULE_AUX => ReadPhase::ModuleAux,
            opcode::FUNCTION | opcode::FUNCTION_PRE_RELEASE => ReadPhase::Function,
            _ if has_key => ReadPhase::Value,
            _ => ReadPhase::Key,
        }
    }
}
