//! A server's relation to lossless mode and to its deployment, and the only function that changes
//! it. Directives and files are inputs; [`Mode::requirement`] is the result.
//!
//! ```text
//!                 Declare                      Join             Enroll
//! Asynchronous ◄───────────► Declared ───────────────► Spare ◄──────────► InShard
//!                Undeclare      ▲  │      Join                LeaveShard     ▲
//!                               │  └─────────────────► Founder ──────────────┘
//!                               └── Forget, from any member          Enroll
//! ```
//!
//! The node reports most inputs again at each step, so an input that is already true changes
//! nothing. An input that makes an asynchronous server lossless is a bug, and panics. `Supersede`
//! applies in any state, and only `Readmit` and `Forget` undo it.

/// The mode of a server. Every process starts asynchronous.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Mode {
    state: State,
    supersession: Option<Supersession>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    /// It has no `deployment-*` directives, and works as Redis does.
    #[default]
    Asynchronous,
    /// It has them, and the manager has not admitted it yet.
    Declared(Origin, Replication),
    /// A member that is in no shard.
    Spare,
    /// A member that the manager has told to found the first shard.
    Founder,
    /// A member that has the record of a shard.
    InShard,
}

/// What a server that awaits its admission knows about itself and its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Origin {
    /// It has just started or has no data, and has not seen a serving deployment among its peers.
    Unknown,
    /// It was in use before it had the directives, and serves as before until it is adopted.
    InUse,
    /// It has seen a serving deployment, and waits to be admitted.
    Waiting,
}

/// How such a server replicates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Replication {
    Asynchronous,
    /// It must be lossless, and is in no shard.
    Founding,
    /// It has the record of a shard, from its files or from its primary.
    Enrolled,
}

impl State {
    fn after(self, change: ModeChange) -> State {
        use ModeChange::{Declare, Enroll, Forget, Join, LeaveShard, RequireLossless};
        use State::{Asynchronous, Declared, Founder, InShard, Spare};
        match (self, change) {
            (InShard | Declared(_, Replication::Enrolled), Join { .. }) => InShard,
            (_, Join { is_founder: true }) => Founder,
            (_, Join { is_founder: false }) => Spare,
            (Asynchronous, Declare { is_running }) => {
                let origin = if is_running { Origin::InUse } else { Origin::Unknown };
                Declared(origin, Replication::Asynchronous)
            }
            (Asynchronous, RequireLossless | Enroll) => panic!("{change:?} without a deployment"),
            (Declared(origin, replication), _) => {
                State::declared_after(origin, replication, change)
            }
            (Spare | Founder, Enroll) => InShard,
            (InShard, LeaveShard) => Spare,
            (Spare | Founder | InShard, Forget { is_spare }) => {
                let origin = if is_spare { Origin::Unknown } else { Origin::InUse };
                Declared(origin, Replication::Asynchronous)
            }
            // In particular, only `Forget` makes a member asynchronous.
            (Asynchronous | Spare | Founder | InShard, _) => self,
        }
    }

    fn declared_after(origin: Origin, replication: Replication, change: ModeChange) -> State {
        use ModeChange::{DropLossless, Enroll, FindHistory, Forget, LeaveShard};
        use ModeChange::{MeetDeployment, RequireLossless, Undeclare};
        use Replication::{Asynchronous, Enrolled, Founding};
        match (replication, change) {
            (Asynchronous | Founding, Undeclare) => State::Asynchronous,
            (Asynchronous, RequireLossless) | (Enrolled, LeaveShard) => {
                State::Declared(origin, Founding)
            }
            (Founding, DropLossless) | (_, Forget { .. }) => State::Declared(origin, Asynchronous),
            (_, Enroll) => State::Declared(origin, Enrolled),
            (_, FindHistory) if origin == Origin::Unknown => {
                State::Declared(Origin::InUse, replication)
            }
            (_, MeetDeployment) => State::Declared(Origin::Waiting, replication),
            _ => State::Declared(origin, replication),
        }
    }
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
        self.state = self.state.after(change);
        self.supersession = match change {
            // A later cause says more: a recovery can readmit only a server of the first kind.
            ModeChange::Supersede(cause) => match self.supersession {
                None | Some(Supersession::Recovery) => Some(cause),
                earlier => earlier,
            },
            ModeChange::Readmit | ModeChange::Forget { .. } => None,
            _ => self.supersession,
        };
    }

    /// Decides what the server needs. Only the cases that are listed as needing nothing accept
    /// writes without a lease.
    #[inline]
    pub fn requirement(self, position: Position) -> Requirement {
        use Replication::{Asynchronous, Enrolled, Founding};
        let Position { is_replica, is_clustered, has_slots } = position;
        match self.state {
            _ if self.supersession.is_some() => Requirement::Operator,
            _ if is_replica => Requirement::Nothing,
            State::InShard | State::Declared(_, Enrolled) => Requirement::Lease,
            State::Asynchronous | State::Declared(Origin::InUse, Asynchronous) => {
                Requirement::Nothing
            }
            // A cluster node's slots are its role, and without any it has no key to write.
            State::Declared(_, Asynchronous) if is_clustered => Requirement::Nothing,
            _ if is_clustered && !has_slots => Requirement::Nothing,
            State::Spare | State::Declared(_, Founding) if is_clustered => Requirement::Shard,
            State::Founder => Requirement::Shard,
            State::Spare | State::Declared(..) => Requirement::Placement,
        }
    }

    /// The value of the directive `lossless`.
    pub fn is_lossless(self) -> bool {
        !matches!(self.state, State::Asynchronous | State::Declared(_, Replication::Asynchronous))
    }

    /// Whether the server has the `deployment-*` directives.
    #[inline]
    pub fn is_declared(self) -> bool {
        self.state != State::Asynchronous
    }

    /// Whether it has not joined its deployment, and was in use before it had the directives.
    pub fn awaits_adoption(self) -> bool {
        matches!(self.state, State::Declared(Origin::InUse, _))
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
    #[should_panic(expected = "Enroll without a deployment")]
    fn an_asynchronous_server_cannot_enter_a_shard() {
        after(&[Enroll]);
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
