//! The reader's location in an RDB file, for error reports.

use super::{ErrorKind, Reader, State, opcode};

/// What the reader is reading, or was reading when it failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stopped<'a> {
    /// The part of the file.
    pub doing: Doing,
    /// The RDB type byte, while reading a key or value.
    pub code: Option<u8>,
    /// The key of the value.
    pub key: Option<&'a [u8]>,
    /// Offset of the incomplete field, or the bytes consumed if there is none.
    pub offset: u64,
}

/// Parts of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Doing {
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
    pub fn stopped(&self) -> Stopped<'_> {
        let key = match &self.state {
            State::Value(key, _) | State::Passing(Some(key), _) => Some(key.as_slice()),
            _ => self.failed_key.as_deref(),
        };
        let doing = self.doing(key.is_some());
        let code = matches!(doing, Doing::Key | Doing::Value).then_some(self.code);
        let begun = match (&self.failed, &self.state) {
            (Some(_), _) => 0,
            (None, State::Value(_, value)) => value.begun() + self.fields.begun(),
            (None, _) => self.fields.begun(),
        };
        Stopped { doing, code, key, offset: self.offset - begun as u64 }
    }

    fn doing(&self, has_key: bool) -> Doing {
        let kind = self.failed.as_ref().map(|error| &error.kind);
        if self.version == 0 {
            return Doing::Start;
        }
        if matches!(self.state, State::Opcode) || matches!(kind, Some(ErrorKind::UnknownOpcode(_)))
        {
            return Doing::Type;
        }
        match self.code {
            opcode::END => Doing::Checksum,
            opcode::IDLE | opcode::FREQ => Doing::Type,
            opcode::EXPIRES_MS | opcode::EXPIRES_S => Doing::Expiry,
            opcode::SELECT_DB | opcode::RESIZE_DB | opcode::SLOT_INFO => Doing::Length,
            opcode::AUX => Doing::Aux,
            opcode::MODULE_AUX => Doing::ModuleAux,
            opcode::FUNCTION | opcode::FUNCTION_PRE_RELEASE => Doing::Function,
            _ if has_key => Doing::Value,
            _ => Doing::Key,
        }
    }
}
