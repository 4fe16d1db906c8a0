//! When this node's dataset stops being the copy that a record may list.

use super::LosslessMode;
use lossless::{CopyId, Identity, Origin, Service};
use machine::{Instant, Level, Out};

/// Why a replica's dataset has to be replaced by a full resync.
#[derive(Clone, Copy)]
pub(crate) enum Taint {
    /// A client's write, or an eviction.
    LocalChange,
    FailedCommand,
    Outvoted,
    OwnHashSeed,
}

impl Taint {
    /// What follows "this replica" in a sentence.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Taint::LocalChange => "has had local writes or evictions",
            Taint::FailedCommand => "has failed to apply a command of its primary",
            Taint::Outvoted => "differs from the majority of the copies",
            Taint::OwnHashSeed => "has loaded its keys without the deployment's hash seed",
        }
    }
}

/// What is known against the copy ID.
#[derive(Default)]
pub(super) struct Provenance {
    /// Lasts until a full resync.
    taint: Option<Taint>,
    pub(super) origin: Origin,
}

impl Provenance {
    /// Whether offsets may be acknowledged under the copy ID.
    pub(super) fn is_valid(&self, is_linked: bool) -> bool {
        self.taint.is_none() && self.origin.is_trusted(is_linked)
    }
}

impl LosslessMode {
    /// The dataset is about to be replaced: it is no longer the copy that a record may list.
    pub(crate) fn renew_copy(&mut self) {
        self.renew_id();
        self.provenance.taint = None;
    }

    /// Gives the same dataset a new copy ID.
    pub(crate) fn renew_id(&mut self) {
        self.copy.renew(CopyId(self.rng.next_u64()));
        (self.acknowledged, self.provenance.origin) = (None, Origin::default());
        self.step_down();
    }

    /// Takes a replica out of the in-sync set until its next full resync.
    #[cold]
    pub(crate) fn taint(&mut self, cause: Taint) {
        if !self.is_tainted() {
            self.provenance.taint = Some(cause);
            self.renew_id();
        }
    }

    /// Whether only a full resync can bring this replica into the in-sync set.
    pub(crate) fn is_tainted(&self) -> bool {
        self.provenance.taint.is_some()
    }

    pub(crate) fn taint_cause(&self) -> Option<Taint> {
        self.provenance.taint
    }

    /// Whether the copy ID may be that of another server.
    pub(super) fn may_be_cloned(&self) -> bool {
        self.provenance.origin.stored_by().is_some()
    }

    /// Gives up a copy ID once it turns out to be another server's.
    pub(crate) fn check_origin(&mut self, is_linked: bool, now: Instant, out: &mut Out) {
        let name = self.identity.as_ref().filter(|_| self.may_be_cloned()).map(Identity::name);
        let Some(name) = name else { return };
        let protocol = &self.protocol;
        let service = match protocol.record() {
            None => Service::NoShard,
            Some(_) if is_linked => Service::Linked,
            Some(_) if protocol.tenure().is_some() => Service::Own,
            Some(_) if protocol.electing().is_some() => Service::Candidate,
            Some(record) if protocol.is_vacant() => Service::Vacant(record.term),
            Some(_) if protocol.has_witness_majority(now) => Service::Other,
            Some(_) => Service::Unknown,
        };
        if self.provenance.origin.observe(&name, service, now) {
            let other = self.provenance.origin.stored_by().unwrap_or_default();
            let text = format_args!(
                "The data files were written by {other}, and this node is {name}. They may be an \
                 old snapshot, so it joins the in-sync set as a new copy. If its address changes \
                 at restarts, set replica-announce-ip to a hostname"
            );
            out.log(Level::Warning, text);
            self.renew_id();
        }
    }
}
