//! A CLUSTER subcommand, and its arguments and results.

use crate::message::DataPlaneState;
use alloc::string::String;
use alloc::vec::Vec;
use wire::number::parse_u64;
use wire::slot::SLOTS;

/// A CLUSTER subcommand, as [`ToCluster::Command`](crate::message::ToCluster::Command) brings it.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) number: u64,
    pub(crate) words: Vec<Vec<u8>>,
    pub(crate) held: DataPlaneState,
}

impl Command {
    /// The arguments, if it is a SETSLOT.
    pub(crate) fn setslot(&self) -> Option<&[Vec<u8>]> {
        let (name, arguments) = self.words.split_first()?;
        name.eq_ignore_ascii_case(b"setslot").then_some(arguments)
    }

    /// The slot, if it is a SETSLOT.
    pub(crate) fn slot(&self) -> Option<u16> {
        slot_number(self.setslot()?.first()?).ok()
    }
}

/// A RESP reply without its final CRLF, or an error text.
pub(crate) type CommandResult = Result<String, String>;

pub(crate) fn ok() -> CommandResult {
    Ok("+OK".into())
}

/// A client's word, for an error text.
pub(crate) fn lossy(word: &[u8]) -> String {
    String::from_utf8_lossy(word).replace(['\r', '\n'], " ")
}

/// Parses a slot number.
pub(crate) fn slot_number(word: &[u8]) -> Result<u16, String> {
    let slot = parse_u64(word).filter(|slot| *slot < SLOTS as u64);
    slot.map(|slot| slot as u16).ok_or("Invalid or out of range slot".into())
}
