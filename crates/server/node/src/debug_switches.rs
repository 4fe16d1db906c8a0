//! Test switches that DEBUG sets.

use cluster::message::PacketFilter;
use machine::Span;

/// The current values of the DEBUG switches.
#[derive(Default)]
pub(crate) struct DebugSwitches {
    /// SET-ACTIVE-EXPIRE 0: expired keys are removed only on access.
    pub(crate) lazy_expiry_only: bool,
    /// PAUSE-CRON 1: periodic tasks do not run.
    pub(crate) no_cron: bool,
    /// SET-DISABLE-DENY-SCRIPTS 1: scripts may run every command.
    pub(crate) all_in_scripts: bool,
    /// AOF-FLUSH-SLEEP: how long to sleep before each write to the append-only file.
    pub(crate) slow_writes: Span,
    /// DROP-CLUSTER-PACKET-FILTER and CLOSE-CLUSTER-LINK-ON-PACKET-DROP.
    pub(crate) filter: PacketFilter,
}
