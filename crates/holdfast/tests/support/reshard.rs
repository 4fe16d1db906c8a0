//! Moves slots between the nodes of a cluster that `holdfast up` has started.

use crate::support::backup::at;
use crate::support::cluster::Up;
use testkit::{Outcome, holdfast_command};

impl Up {
    /// Runs `holdfast cluster reshard` from one node to another.
    pub(crate) fn reshard(&self, from: u16, to: u16, options: &[&str]) -> Outcome {
        let [from, to] = [from, to].map(|node| self.query(node, &["cluster", "myid"]));
        let mut command = holdfast_command(&["cluster", "reshard", &at(self.port), "--yes"]);
        Outcome::of(command.args(["--from", from.trim(), "--to", to.trim()]).args(options))
    }
}
