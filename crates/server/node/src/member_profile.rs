//! How this server appears to the other members of its [deployment].

use cluster::NodeId;
use deployment::Shape;
use machine::Rng;

pub(crate) struct MemberProfile {
    /// Its ID in a replica set. It is random until the server joins, and saved from then on.
    id: NodeId,
    /// What the manager last saw of its role.
    reported: ShardRole,
    /// The declared numbers beyond which the servers are about to be removed.
    scaling_in_to: Option<Shape>,
    /// This process was serving clients before it joined.
    is_adopted: bool,
}

/// The part of a report whose change the manager has to see at once.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ShardRole {
    pub(crate) is_serving: bool,
    pub(crate) is_replica: bool,
    pub(crate) term: u64,
}

impl MemberProfile {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        MemberProfile {
            id: NodeId::random(|| rng.next_u64()),
            reported: ShardRole::default(),
            scaling_in_to: None,
            is_adopted: false,
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    pub(crate) fn set_id(&mut self, id: NodeId) {
        self.id = id;
    }

    pub(crate) fn is_adopted(&self) -> bool {
        self.is_adopted
    }

    pub(crate) fn set_adopted(&mut self, is_adopted: bool) {
        self.is_adopted = is_adopted;
    }

    pub(crate) fn expect_removal(&mut self, declared: Shape) {
        self.scaling_in_to = Some(declared);
    }

    pub(crate) fn expects_removal(&self, declared: Shape) -> bool {
        self.scaling_in_to == Some(declared)
    }

    /// Returns whether the role has changed.
    pub(crate) fn update_role(&mut self, role: ShardRole) -> bool {
        std::mem::replace(&mut self.reported, role) != role
    }
}
