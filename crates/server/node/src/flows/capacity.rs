//! Keeps one server's lower `maxmemory` from evicting the keys of its whole shard.
//!
//! A primary prefers a successor that has [enough memory](MemoryUse). If a member of a deployment
//! becomes the primary without that, it keeps the keys until the manager has moved the role on.
//! The default limit of a deployment never evicts the keys that a primary has begun with.

use crate::memory::{Allowance, is_far_above, with_slack};
use crate::node::Node;
use authority::capacity::MemoryUse;
use machine::{Level, Out};
use replication::{Replica, ReplicaState};

impl Node {
    /// This server's memory as of the last measurement.
    pub(crate) fn memory_use(&self) -> MemoryUse {
        MemoryUse { used: self.memory.counted(), limit: self.config.memory.limit }
    }

    /// The limit that this server reports to others: `maxmemory`, or the memory of its host or
    /// cgroup once the data exceeds that, so that the server swaps.
    pub(crate) fn reported_memory_limit(&self) -> u64 {
        let MemoryUse { used, limit } = self.memory_use();
        let available = self.metrics.capacity.usable();
        let is_swapping = available != 0 && used > available;
        if is_swapping && (limit == 0 || available < limit) { available } else { limit }
    }

    /// Whether this server has far more data than it has memory for.
    pub(crate) fn is_short_of_memory(&self) -> bool {
        let limit = self.reported_memory_limit();
        limit != 0 && is_far_above(self.memory.counted(), limit)
    }

    /// Measures the memory, if any limit is set. Called from cron.
    pub(crate) fn check_capacity(&mut self, out: &mut Out) {
        let is_replica_limited =
            self.replica_links.replicas().iter().any(|(_, replica)| replica.max_memory != 0);
        if is_replica_limited || self.config.memory.limit != 0 || self.config.is_declared() {
            self.count_memory(out);
        }
        if self.memory.raised_limit() != 0 && !self.needs_raised_limit() {
            self.memory.set_raised_limit(0);
            out.log(Level::Notice, format_args!("maxmemory applies again"));
        }
    }

    fn count_memory(&mut self, out: &Out) {
        let bytes = self.memory.count(&self.data.keyspace, &self.memory_overhead(), out);
        self.memory.set_counted(bytes);
    }

    /// Raises the limit of a server that starts to be a deployment's primary, and has more data
    /// than the limit allows. A replica only notes its [`Allowance`] for that time.
    pub(super) fn protect_inherited_keys(&mut self, out: &mut Out) {
        let is_default = self.config.has_deployment_default("maxmemory");
        if !(self.is_member() || is_default) || self.config.memory.limit == 0 {
            return;
        }
        self.count_memory(out);
        let own @ MemoryUse { used, limit } = self.memory_use();
        let allowance = is_default.then(|| Allowance::update(self.recovery.allowance_mut(), own));
        if self.role.is_replicating() {
            return;
        }
        let raised = match allowance {
            // With further room for new writes, a full cache would grow at each failover.
            Some(bytes) if !is_far_above(used, limit.max(bytes)) => {
                bytes.clamp(used, with_slack(used))
            }
            _ if is_far_above(used, limit) => with_slack(used),
            _ => limit,
        };
        if raised > limit {
            self.memory.set_raised_limit(raised);
        }
        if is_far_above(used, limit) {
            let advice = if is_default {
                "Keeping the keys, because that limit is only a default. Set maxmemory, or give \
                 the server more memory."
            } else {
                "Keeping the keys while another copy of the shard may have a higher limit. Give \
                 all servers the same maxmemory."
            };
            out.log(
                Level::Warning,
                format_args!("maxmemory is {limit} bytes, and this primary has {used}. {advice}"),
            );
        }
    }

    /// Whether a copy with a higher limit may still take over. If all have the lower limit, the
    /// operator wants it, unless it is the default.
    fn needs_raised_limit(&self) -> bool {
        let own = self.memory_use();
        let replicas = self.replica_links.replicas().iter().map(|(_, replica)| replica);
        let online: Vec<&Replica> =
            replicas.filter(|replica| replica.stage == ReplicaState::Online).collect();
        let is_copy_missing = (online.len() as u64) < self.config.deployment.replicas;
        let is_needed = if self.config.has_deployment_default("maxmemory") {
            with_slack(own.used) > own.limit
        } else {
            own.used > own.limit
                && (is_copy_missing
                    || online.iter().any(|copy| own.fits_better_in(copy.max_memory)))
        };
        self.role.is_primary() && is_needed
    }
}
