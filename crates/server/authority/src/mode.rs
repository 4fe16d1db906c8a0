//! A server's relation to lossless mode and to its deployment, and the only function that changes
//! it. Directives and files are inputs; [`Mode::requirement`] is the result.
//!
//! | replication | `RequireLossless` | `DropLossless` | `Enroll` | `LeaveShard` |
//! |---|---|---|---|---|
//! | asynchronous | founding | | enrolled | |
//! | founding | | asynchronous, unless a member | enrolled | |
//! | enrolled | | | | founding |
//!
//! | placement | `Declare` | `FindHistory` | `MeetDeployment` | `Join` | `Forget` |
//! |---|---|---|---|---|---|
//! | undeclared | unknown, or in use | | | member, or founder | |
//! | unknown | | in use | waiting | member, or founder | |
//! | in use | | | waiting | member, or founder | |
//! | waiting | | | | member, or founder | |
//! | member, founder | | | | member, or founder | in use, or unknown |
//!
//! An empty cell changes nothing. A member is never asynchronous, an undeclared server always is,
//! and an enrolled server is never a founder. `Supersede` applies in any state, and only `Readmit`
//! and `Forget` undo it.

/// The mode of a server. Every process starts asynchronous and undeclared.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Mode {
    replication: Replication,
    placement: Placement,
    supersession: Option<Supersession>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Replication {
    #[default]
    Asynchronous,
    /// It must be lossless, and is in no shard.
    Founding,
    /// It is in a shard.
    Enrolled,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Placement {
    /// It has no `deployment-*` directives.
    #[default]
    Undeclared,
    /// It has just started or has no data, and has not seen a serving deployment among its peers.
    Unknown,
    /// It was in use before it had the directives, and serves as before until it is adopted.
    InUse,
    /// It has seen a serving deployment, and waits to be admitted.
    Waiting,
    /// It has joined.
    Member,
    /// It has joined, and the manager has told it to found the first shard.
    Founder,
}

/// Why a server has stopped for good. It keeps its files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Supersession {
    /// A recovery has started a later generation of its shard or deployment.
    Recovery,
    /// A recovery has removed this node from its cluster.
    GivenUp,
    /// Another running process has its node ID.
    Duplicate,
}

impl Supersession {
    /// The name in the state file and in INFO.
    pub fn name(self) -> &'static str {
        match self {
            Supersession::Recovery => "recovery",
            Supersession::GivenUp => "given-up",
            Supersession::Duplicate => "duplicate",
        }
    }

    /// Parses that name.
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Supersession::Recovery, Supersession::GivenUp, Supersession::Duplicate];
        all.into_iter().find(|cause| cause.name().eq_ignore_ascii_case(name))
    }
}

/// What changes a mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ModeChange {
    /// It starts with `lossless yes`, which it has saved as a member.
    RequireLossless,
    /// Its shard has ended, or its primary has left that shard.
    DropLossless,
    /// The server has the record of a shard.
    Enroll,
    /// It no longer has one.
    LeaveShard,
    /// It gets the `deployment-*` directives.
    Declare {
        /// They come from CONFIG SET, so the server is in use.
        is_running: bool,
    },
    /// They are removed.
    Undeclare,
    /// It has data or a role from before the directives, and no peer is in a serving deployment.
    FindHistory,
    /// A peer is in a serving deployment, beside which this server's writes would be lost.
    MeetDeployment,
    /// The manager admits it, or its state file says that it has.
    Join {
        /// It is to found the first shard.
        is_founder: bool,
    },
    /// LOSSLESS FORGET.
    Forget {
        /// It is a spare of a replica set, whose writes would start a second dataset.
        is_spare: bool,
    },
    /// It must stop.
    Supersede(Supersession),
    /// LOSSLESS RECOVER takes it into the current generation.
    Readmit,
}

/// What the requirement depends on, other than the mode.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    /// See [`Role::is_replica`](crate::role::Role::is_replica).
    pub is_replica: bool,
    /// It is a cluster node.
    pub is_clustered: bool,
    /// As a cluster node, it owns or imports slots.
    pub has_slots: bool,
}

/// What a server needs before it may serve data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Requirement {
    /// Nothing: it acknowledges no write as a lossless primary.
    Nothing,
    /// The lease of its shard's witnesses.
    Lease,
    /// A shard, which it finds or founds.
    Shard,
    /// A role in its replica set, which the manager assigns.
    Placement,
    /// An operator, because it has been superseded.
    Operator,
}

impl Mode {
    /// Applies a change.
    pub fn change(&mut self, change: ModeChange) {
        self.placement = self.placement_after(change);
        self.replication = self.replication_after(change);
        if self.replication == Replication::Enrolled && self.placement == Placement::Founder {
            self.placement = Placement::Member;
        }
        self.supersession = match change {
            // A later cause says more: a recovery can readmit only a server of the first kind.
            ModeChange::Supersede(cause) => match self.supersession {
                None | Some(Supersession::Recovery) => Some(cause),
                earlier => earlier,
            },
            ModeChange::Readmit | ModeChange::Forget { .. } => None,
            _ => self.supersession,
        };
        assert!(self.is_lossless() || !self.is_member(), "an asynchronous member after {change:?}");
        assert!(self.is_declared() || !self.is_lossless(), "no deployment after {change:?}");
    }

    fn placement_after(self, change: ModeChange) -> Placement {
        use ModeChange::{Declare, FindHistory, Forget, Join, MeetDeployment, Undeclare};
        use Placement::{Founder, InUse, Member, Undeclared, Unknown, Waiting};
        let is_enrolled = self.replication == Replication::Enrolled;
        match (self.placement, change) {
            (Undeclared, Declare { is_running: false }) => Unknown,
            (Undeclared, Declare { is_running: true }) | (Unknown, FindHistory) => InUse,
            (Unknown | InUse, MeetDeployment) => Waiting,
            (Unknown | InUse | Waiting, Undeclare) if !is_enrolled => Undeclared,
            (_, Join { is_founder: true }) => Founder,
            (_, Join { is_founder: false }) => Member,
            (Member | Founder, Forget { is_spare: true }) => Unknown,
            (Member | Founder, Forget { is_spare: false }) => InUse,
            (unchanged, _) => unchanged,
        }
    }

    fn replication_after(self, change: ModeChange) -> Replication {
        use ModeChange::{DropLossless, Enroll, Forget, Join};
        use ModeChange::{LeaveShard, RequireLossless, Undeclare};
        use Replication::{Asynchronous, Enrolled, Founding};
        match (self.replication, change) {
            (Asynchronous, RequireLossless) | (Enrolled, LeaveShard) => Founding,
            (Asynchronous, Join { .. }) => Founding,
            (Founding, DropLossless | Undeclare) if !self.is_member() => Asynchronous,
            (_, Enroll) => Enrolled,
            (_, Forget { .. }) => Asynchronous,
            (unchanged, _) => unchanged,
        }
    }

    /// Decides what the server needs. Only the cases that are listed as needing nothing accept
    /// writes without a lease.
    #[inline]
    pub fn requirement(self, position: Position) -> Requirement {
        use Placement::{Founder, InUse, Undeclared};
        use Replication::{Asynchronous, Enrolled, Founding};
        let Position { is_replica, is_clustered, has_slots } = position;
        match (self.replication, self.placement) {
            _ if self.supersession.is_some() => Requirement::Operator,
            _ if is_replica => Requirement::Nothing,
            (Enrolled, _) => Requirement::Lease,
            (Asynchronous, Undeclared | InUse) => Requirement::Nothing,
            // A cluster node's slots are its role, and without any it has no key to write.
            (Asynchronous, _) if is_clustered => Requirement::Nothing,
            (Founding, _) if is_clustered && !has_slots => Requirement::Nothing,
            (Founding, _) if is_clustered => Requirement::Shard,
            (Founding, Founder) => Requirement::Shard,
            _ => Requirement::Placement,
        }
    }

    /// The value of the directive `lossless`.
    pub fn is_lossless(self) -> bool {
        self.replication != Replication::Asynchronous
    }

    /// Whether the server has the `deployment-*` directives.
    #[inline]
    pub fn is_declared(self) -> bool {
        self.placement != Placement::Undeclared
    }

    /// Whether it has not joined its deployment, and was in use before it had the directives.
    pub fn awaits_adoption(self) -> bool {
        self.placement == Placement::InUse
    }

    fn is_member(self) -> bool {
        matches!(self.placement, Placement::Member | Placement::Founder)
    }

    /// Why the server has stopped for good, if it has.
    #[inline]
    pub fn supersession(self) -> Option<Supersession> {
        self.supersession
    }
}

#[cfg(test)]
mod tests {
    use super::ModeChange::*;
    use super::*;

    const PRIMARY: Position = Position { is_replica: false, is_clustered: false, has_slots: false };
    const OWNER: Position = Position { is_clustered: true, has_slots: true, ..PRIMARY };
    const START: ModeChange = Declare { is_running: false };
    const JOIN: ModeChange = Join { is_founder: false };

    fn after(changes: &[ModeChange]) -> Mode {
        let mut mode = Mode::default();
        for change in changes {
            mode.change(*change);
        }
        mode
    }

    #[test]
    fn a_primary_needs_what_its_history_implies() {
        let cases: [(&[ModeChange], Requirement); 12] = [
            (&[], Requirement::Nothing),
            (&[START, Enroll, DropLossless], Requirement::Lease),
            (&[START, FindHistory, Enroll, LeaveShard], Requirement::Placement),
            (&[START, FindHistory, Enroll, LeaveShard, DropLossless], Requirement::Nothing),
            (&[START, RequireLossless, Undeclare], Requirement::Nothing),
            (&[START], Requirement::Placement),
            (&[START, FindHistory], Requirement::Nothing),
            (&[START, RequireLossless, FindHistory], Requirement::Placement),
            (&[START, FindHistory, MeetDeployment, FindHistory], Requirement::Placement),
            (&[START, Join { is_founder: true }], Requirement::Shard),
            (&[START, Join { is_founder: true }, Enroll, LeaveShard], Requirement::Placement),
            (&[START, JOIN, Forget { is_spare: true }], Requirement::Placement),
        ];
        for (changes, expected) in cases {
            assert_eq!(after(changes).requirement(PRIMARY), expected, "{changes:?}");
        }
    }

    #[test]
    fn only_lossless_forget_lets_a_member_or_a_superseded_server_write_without_a_lease() {
        let changes = [
            RequireLossless,
            DropLossless,
            Enroll,
            LeaveShard,
            START,
            Undeclare,
            FindHistory,
            MeetDeployment,
            JOIN,
            Join { is_founder: true },
        ];
        let mut modes =
            [after(&[JOIN]), after(&[START, Supersede(Supersession::Recovery)])].to_vec();
        let mut checked = 0;
        while let Some(&mode) = modes.get(checked) {
            for position in [PRIMARY, OWNER] {
                assert_ne!(mode.requirement(position), Requirement::Nothing, "{mode:?}");
            }
            for change in changes.into_iter().filter(|_| mode.is_declared()) {
                let mut next = mode;
                next.change(change);
                modes.extend((!modes.contains(&next)).then_some(next));
            }
            checked += 1;
        }
    }

    #[test]
    fn a_superseded_replica_serves_no_reads_until_it_is_readmitted() {
        let replica = Position { is_replica: true, ..PRIMARY };
        let stop = Supersede(Supersession::Recovery);
        assert_eq!(after(&[START, Enroll, stop]).requirement(replica), Requirement::Operator);
        assert_eq!(
            after(&[START, Enroll, stop, Readmit]).requirement(replica),
            Requirement::Nothing
        );
    }
}
