//! A server's copy ID, and the offset that the server may acknowledge under it.
//!
//! An ID promises that the copy has everything that was acknowledged under it. It therefore
//! survives a restart only after a clean shutdown, or if only fsynced writes were acknowledged.

use crate::id::CopyId;
use crate::rule::Rule;

/// The state of the server's dataset.
#[derive(Clone, Copy, Debug)]
pub struct DataOffsets {
    /// The replication offset in memory; `None` while the data is being loaded or replaced.
    pub applied: Option<u64>,
    /// The offset fsynced to the AOF; `None` while there is no complete AOF.
    pub fsynced: Option<u64>,
    /// The configuration asks for an fsync before every reply.
    pub fsyncs_always: bool,
}

/// The copy ID in the state file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredCopy {
    /// The ID.
    pub id: CopyId,
    /// It is valid with the AOF, even after a crash.
    pub is_durable: bool,
    /// It is valid with the files of a clean shutdown.
    pub was_shut_down: bool,
}

/// What is known about the data that was loaded at startup.
#[derive(Clone, Copy, Debug)]
pub struct LoadedData {
    /// It is the complete file of a clean shutdown.
    pub is_clean: bool,
    /// It is the previous process's AOF, and every command in it was applied.
    pub is_intact_aof: bool,
}

/// A server's copy of the data.
#[derive(Clone, Debug)]
pub struct LocalCopy {
    id: CopyId,
    acknowledged: Option<u64>,
    /// A record may list this ID.
    may_be_listed: bool,
    /// The state file is as the copy needs it to acknowledge anything.
    has_file: bool,
    durability: Durability,
    is_shut_down: bool,
}

/// Whether the state file has the ID as durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Durability {
    No,
    Storing,
    Yes,
    Deleting,
}

impl LocalCopy {
    /// Creates a copy with a new ID.
    pub fn new(id: CopyId) -> Self {
        LocalCopy {
            id,
            acknowledged: None,
            may_be_listed: false,
            has_file: false,
            durability: Durability::No,
            is_shut_down: false,
        }
    }

    /// At startup, takes the stored ID if it is valid for the loaded data. Returns whether it was.
    pub fn resume(&mut self, stored: StoredCopy, data: LoadedData) -> bool {
        let is_durable = stored.is_durable && data.is_intact_aof;
        let is_valid = is_durable || stored.was_shut_down && data.is_clean;
        if is_valid || !Rule::Number.applies() {
            *self = LocalCopy { may_be_listed: true, ..LocalCopy::new(stored.id) };
            self.durability = if is_durable { Durability::Yes } else { Durability::No };
            // A full disk must not stop a durable copy. Any other has to delete its marker first.
            self.has_file = is_durable && !stored.was_shut_down;
        }
        is_valid
    }

    /// The copy ID.
    pub fn id(&self) -> CopyId {
        self.id
    }

    /// Whether anything was acknowledged under this ID, so that a record may list it.
    pub fn may_be_listed(&self) -> bool {
        self.may_be_listed
    }

    /// Whether the ID would survive a crash.
    pub fn is_durable(&self) -> bool {
        self.durability == Durability::Yes
    }

    /// Takes a new ID, because the data changes other than by replication.
    pub fn renew(&mut self, id: CopyId) {
        if Rule::Number.applies() {
            *self = LocalCopy::new(id);
        }
    }

    /// The process is about to exit: it acknowledges nothing more, and stores its ID.
    pub fn shut_down(&mut self) {
        self.is_shut_down = true;
    }

    /// What the state file should contain now.
    pub fn to_store(&self) -> Option<StoredCopy> {
        let is_durable = matches!(self.durability, Durability::Storing | Durability::Yes);
        let was_shut_down = self.is_shut_down;
        let is_stored = is_durable || was_shut_down || !Rule::Number.applies();
        is_stored.then_some(StoredCopy { id: self.id, is_durable, was_shut_down })
    }

    /// The state file contains what [`LocalCopy::to_store`] returns now.
    pub fn on_saved(&mut self) {
        self.has_file = true;
        self.durability = match self.durability {
            Durability::Storing | Durability::Yes => Durability::Yes,
            Durability::Deleting | Durability::No => Durability::No,
        };
    }

    /// Returns the offset to acknowledge, or `None` while the copy has to wait for a file.
    pub fn acknowledge(&mut self, data: DataOffsets) -> Option<u64> {
        let applied = data.applied.filter(|_| !self.is_shut_down)?;
        let fsynced = data.fsynced.map(|fsynced| fsynced.min(applied));
        let fsynced = if Rule::Fsync.applies() { fsynced } else { fsynced.map(|_| applied) };
        let is_synced = fsynced.is_some() && fsynced >= self.acknowledged;
        self.durability = match (self.durability, data.fsyncs_always) {
            (Durability::No, true) if is_synced => Durability::Storing,
            (Durability::Storing | Durability::Yes, false) => Durability::Deleting,
            (unchanged, _) => unchanged,
        };
        let offset = match self.durability {
            Durability::Yes | Durability::Deleting => fsynced,
            Durability::Storing => None,
            // While a running server writes its first AOF, it goes on as a copy in memory.
            Durability::No if data.fsyncs_always && (fsynced.is_some() || !self.may_be_listed) => {
                None
            }
            Durability::No => Some(applied),
        };
        let offset = offset.filter(|_| self.has_file)?;
        self.acknowledged = self.acknowledged.max(Some(offset));
        self.may_be_listed = true;
        self.acknowledged
    }
}
