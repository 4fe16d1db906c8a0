//! `shutdown-on-sigterm safe` in a deployment: the node runs as before until the deployment
//! can do without it, and only then shuts down.

use crate::node::Node;
use crate::shutdown::ShutdownOptions;
use deployment::{Need, Report, Slots};
use machine::{Level, Now, Out};

impl Node {
    /// Returns whether the shutdown waits for the reports of the other nodes.
    pub(crate) fn begin_departure(&mut self, exit: ShutdownOptions, now: Now) -> bool {
        if !exit.safe
            || exit.now
            || exit.force
            || !self.is_member()
            || self.shutdown.is_in_progress()
        {
            return false;
        }
        self.shutdown.await_departure(ShutdownOptions { safe: false, failover: true, ..exit });
        self.member.get_mut().manager.poll_now(now.mono);
        true
    }

    /// Begins the shutdown if the reports allow it.
    pub(super) fn check_departure(&mut self, own: &Report, now: Now, out: &mut Out) {
        let is_decidable =
            self.member.get().manager.is_surveyed() && self.scripting.paused().is_none();
        let Some(exit) = self.shutdown.departure().filter(|_| is_decidable) else { return };
        let others = self.member.get().manager.reports().map(|(_, report)| report);
        let need = if self.clustering.is_some() {
            Need::of(own, others)
        } else {
            Need::of(&as_cluster_node(own), Vec::from_iter(others.map(as_cluster_node)).iter())
        };
        let why = match need {
            Some(Need::Copy) => "its shard would be left with too few in-sync copies",
            Some(Need::Witness) => "the witnesses that are not stopping are no majority",
            None => {
                self.shut_down(exit, now, out);
                return;
            }
        };
        if self.shutdown.retain() {
            let text = format_args!(
                "This node keeps running until the manager has replaced it, because {why}. See \
                 deployment_step in INFO deployment. SHUTDOWN stops it at once"
            );
            out.log(Level::Warning, text);
        }
    }
}

/// A replica set needs the same servers as a cluster in which its primary has all slots.
fn as_cluster_node(report: &Report) -> Report {
    let is_primary = report.lossless.shard.is_some() && !report.replication.is_replica;
    let mut report = report.clone();
    report.cluster.slots = if is_primary { Slots::all() } else { Slots::default() };
    report
}
