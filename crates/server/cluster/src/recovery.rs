//! A restarted primary does not know yet whether its data is still the shard's.
//!
//! It may have crashed with writes that only its replicas have. So it starts *recovering*: it
//! serves no key and holds no lease, but votes and acknowledges others, for which nodes.conf is
//! enough. Holdfast peers take its flag as proof that the previous process is gone, and a replica
//! usually takes over at once. Otherwise the [restart policy](authority::restart::next_step)
//! decides, from the data plane's report and from the offsets that replicas send over the bus.

use crate::members::MemberKey;
use crate::message::RecoveryReport;
use alloc::vec::Vec;
use machine::Instant;

/// The state of a restarted primary's recovery.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    pub(crate) active: bool,
    /// The data plane's last report; none while it loads or copies.
    pub(crate) report: Option<RecoveryReport>,
    /// When the data was loaded, which starts the wait for replicas.
    pub(crate) since: Option<Instant>,
    /// When this node last broadcast FAIL about itself.
    pub(crate) renounced: Option<Instant>,
    /// The members that have been sent that FAIL.
    pub(crate) notified: Vec<MemberKey>,
    /// When it last logged that it waits without a limit.
    pub(crate) reminded: Option<Instant>,
}
