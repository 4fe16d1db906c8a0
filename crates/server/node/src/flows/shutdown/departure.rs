//! `shutdown-on-sigterm safe` in a self-managing cluster: the node runs as before until the cluster
//! can do without it, and only then shuts down.

use crate::node::Node;
use crate::shutdown::ShutdownOptions;
use deployment::{Need, Report};
use machine::{Level, Now, Out};

impl Node {
    /// Returns whether the shutdown waits for the reports of the other nodes.
    pub(super) fn begin_departure(&mut self, exit: ShutdownOptions, now: Now) -> bool {
        let is_managed = self.is_member() && self.clustering.is_some();
        if !exit.safe || exit.now || exit.force || !is_managed || self.shutdown.is_in_progress() {
            return false;
        }
        self.shutdown.await_departure(ShutdownOptions { safe: false, failover: true, ..exit });
        self.manager.poll_now(now.mono);
        true
    }

    /// Begins the shutdown if the reports allow it.
    pub(crate) fn check_departure(&mut self, own: &Report, now: Now, out: &mut Out) {
        let is_decidable = self.manager.is_surveyed() && self.scripting.paused().is_none();
        let Some(exit) = self.shutdown.departure().filter(|_| is_decidable) else { return };
        let why = match Need::of(own, self.manager.reports().map(|(_, report)| report)) {
            Some(Need::Copy) => "all in-sync copies of its shard are stopping",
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
