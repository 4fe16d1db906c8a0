//! How long things may take, as it follows from the periods that SENTINEL DEBUG shows and from
//! `down-after-milliseconds` and `failover-timeout`.

use super::plan::Shape;
use machine::Span;

/// `info-period`: how old what is known of a server may be.
const INFO: u64 = 10_000;
/// `publish-period`. Who says that it is a primary is believed for four of them.
const PUBLISH: u64 = 2000;
/// `tilt-trigger` and `tilt-period`: who has stood still does nothing for so long.
const TILT: u64 = 2000 + 30_000;
/// PING, the question to other Sentinels and the answer to it, each once a second.
const NOTICE: u64 = 3000;
/// So many tries may fail in a row: votes are split, or the chosen replica is gone.
const TRIES: u64 = 4;

/// After how long a primary takes writes if nothing changes any more and a majority of Sentinels
/// and a good replica reach each other. Who has stood still tilts; the primary is silent for
/// `down-after`; and after a try that failed the next one begins two `failover-timeout` later, or
/// up to a second more.
pub(super) fn serves(shape: &Shape) -> Span {
    let round = 2 * shape.failover_timeout.as_millis() + 1000;
    Span::millis(TILT + shape.down_after.as_millis() + NOTICE + TRIES * round)
}

/// After how long all agree, once nothing is wrong any more. There is a primary; the failover goes
/// on for one `failover-timeout` at most; who follows another is believed for another one, and who
/// takes itself for a primary for eight seconds, each after two INFOs: one of the primary, to
/// correct others by, and one of the server itself.
pub(super) fn settles(shape: &Shape) -> Span {
    let corrected = 2 * shape.failover_timeout.as_millis() + 4 * PUBLISH + 2 * INFO;
    Span::millis(serves(shape).as_millis() + corrected)
}

/// How soon clients write again after the primary's process is killed in an otherwise healthy
/// group, whatever `failover-timeout` is. The failover takes a fraction of a second; a primary that
/// restarts first waits up to 3 s for its replicas, and writes wait 1.5 s more for one to attach;
/// a client takes up to 2 s to time out.
pub(super) const RESUMES: Span = Span::millis(3000 + 1500 + 2000 + 1000);
