//! The epochs and promises that must survive a restart.

use crate::members::{Member, Members};
use machine::{Level, Out, Span};

/// The variables of nodes.conf.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Epochs {
    pub(crate) current: u64,
    pub(crate) last_vote: u64,
    /// The config epoch of this node's claim, once that is acknowledged: see [`crate::lease`].
    pub(crate) acknowledged: Option<u64>,
    /// The longest duration of an outstanding grant: see [`crate::lease::GrantDuration`].
    pub(crate) longest_grant: Option<Span>,
}

impl Epochs {
    /// Another node has used this epoch.
    pub(crate) fn observe(&mut self, epoch: u64) {
        self.current = self.current.max(epoch);
    }

    /// Starts a new epoch.
    pub(crate) fn next(&mut self) -> u64 {
        self.current += 1;
        self.current
    }

    /// Gives this node the highest config epoch without consensus. Returns false if it had it.
    pub(crate) fn bump(&mut self, members: &mut Members, out: &mut Out) -> bool {
        let mine = members.me().config_epoch();
        let has_it = |member: &Member| member.is_primary() && member.config_epoch() == mine;
        let shared = || members.others().any(|(_, member)| has_it(member));
        if mine != 0 && mine == members.max_epoch().max(self.current) && !shared() {
            return false;
        }
        let epoch = self.next();
        members.me_mut().set_config_epoch(epoch);
        out.log(Level::Warning, format_args!("New configEpoch set to {epoch}"));
        true
    }
}
