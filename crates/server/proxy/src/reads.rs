//! Which requests a proxy may send to a replica, and which replica a standalone proxy prefers.

use connector::Target;
use wire::command::{Command, CommandId, flag};

/// Whether a replica answers a command as its primary would, and the primary need not know of it.
pub(crate) fn is_replica_read(spec: &Command) -> bool {
    spec.flags.has(flag::READONLY)
        && !spec.flags.has(flag::BLOCKING)
        && !spec.flags.has(flag::MAY_REPLICATE)
        // TOUCH is meant for the primary's eviction, and EVAL_RO has to reach its script cache.
        && !matches!(spec.id, CommandId::Touch | CommandId::EvalRo)
        && !shows_local_state(spec.id)
        // A cursor exists only on the server that has opened it.
        && spec.id != CommandId::FtAggregate
        && spec.parent != Some(CommandId::FtCursor)
}

/// Whether a reply has access times or counters that are not replicated.
fn shows_local_state(id: CommandId) -> bool {
    use CommandId::{ObjectFreq, ObjectIdletime, XinfoConsumers, XinfoGroups, XinfoStream};
    matches!(id, ObjectFreq | ObjectIdletime | XinfoConsumers | XinfoGroups | XinfoStream)
}

/// How a standalone proxy uses the replicas of a deployment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicaPreference {
    /// Clients begin as if they had sent READONLY.
    pub is_default: bool,
    /// The proxy's availability zone, if it is known.
    pub zone: Option<String>,
    /// A random number, so that proxies in the same zone choose different replicas.
    pub seed: usize,
}

impl ReplicaPreference {
    /// Orders replicas, each with its zone, so that the best comes first.
    pub(crate) fn order(&self, mut replicas: Vec<(Target, String)>) -> Vec<Target> {
        let is_far = |zone: &String| self.zone.as_ref() != Some(zone);
        replicas.sort_by_cached_key(|(at, zone)| (is_far(zone), at.host.clone(), at.port));
        for equally_far in replicas.chunk_by_mut(|(_, a), (_, b)| is_far(a) == is_far(b)) {
            equally_far.rotate_left(self.seed % equally_far.len());
        }
        replicas.into_iter().map(|(target, _)| target).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_zone_comes_first_and_the_seed_decides_within_it() {
        let order = |zone: Option<&str>, seed| {
            let replica =
                |(port, zone): (u16, &str)| (Target { host: "h".into(), port }, zone.into());
            let replicas = [(3, "b"), (1, "a"), (2, "b")].map(replica).to_vec();
            let preference =
                ReplicaPreference { is_default: true, zone: zone.map(Into::into), seed };
            Vec::from_iter(preference.order(replicas).iter().map(|target| target.port))
        };
        assert_eq!([order(Some("b"), 0), order(Some("b"), 1)], [[2, 3, 1], [3, 2, 1]]);
        assert_eq!([order(Some("a"), 0), order(None, 2)], [[1, 2, 3], [3, 1, 2]]);
    }
}
