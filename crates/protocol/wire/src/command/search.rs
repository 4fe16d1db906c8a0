//! Which shards of a cluster run an FT command. See docs/internals/cluster-search.md.

use super::CommandId as Id;

/// The definitions of a cluster's indexes belong to this slot, as if they were a key.
pub const DEFINITIONS_SLOT: u16 = 0;

/// What an FT command reads or changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// The definitions, which the owner of [`DEFINITIONS_SLOT`] has.
    Definitions,
    /// The documents of all shards.
    Documents,
    /// A cursor, which the proxy has.
    Cursor,
}

impl Scope {
    /// The scope of a request whose command is in the group `search`.
    pub fn of(id: Id, args: &[&[u8]]) -> Scope {
        match id {
            Id::FtSearch | Id::FtAggregate | Id::FtTagvals | Id::FtInfo => Scope::Documents,
            Id::FtCursorRead | Id::FtCursorDel => Scope::Cursor,
            _ if deletes_documents(id, args) => Scope::Documents,
            _ => Scope::Definitions,
        }
    }
}

/// Whether a request is an FT.DROPINDEX that also deletes the indexed keys.
pub fn deletes_documents(id: Id, args: &[&[u8]]) -> bool {
    matches!(id, Id::FtDropindex | Id::FtDropindexifx)
        && args.get(2).is_some_and(|option| option.eq_ignore_ascii_case(b"DD"))
}
