//! Time limits, derived from the periods in SENTINEL DEBUG, `down-after-milliseconds` and
//! `failover-timeout`.

use super::plan::DeploymentSpec;
use machine::Span;

/// `info-period`: the maximum age of a Sentinel's data about a server.
const INFO: u64 = 10_000;
/// `publish-period`. A replica that reports the primary role is corrected after four of them.
const PUBLISH: u64 = 2000;
/// `tilt-trigger` plus `tilt-period`: how long a Sentinel stays passive after a pause.
const TILT: u64 = 2000 + 30_000;
/// PING, the question to other Sentinels and the answer to it, each once a second.
const NOTICE: u64 = 3000;
/// So many tries may fail in a row: votes are split, or the chosen replica is gone.
const TRIES: u64 = 4;

/// Time limit for a writable primary, once nothing changes and a majority of Sentinels can reach a
/// good replica. It covers TILT, `down-after`, and failed attempts, each retried after two
/// `failover-timeout` plus up to a second.
pub(super) fn availability(shape: &DeploymentSpec) -> Span {
    let round = 2 * shape.failover_timeout.as_millis() + 1000;
    Span::millis(TILT + shape.down_after.as_millis() + NOTICE + TRIES * round)
}

/// Time limit for agreement after the faults end. Once there is a primary, the failover lasts at
/// most one `failover-timeout`. A misconfigured replica is corrected after another, and a stale
/// primary after eight seconds. Each correction needs two INFOs: the primary's and that server's.
pub(super) fn convergence(shape: &DeploymentSpec) -> Span {
    let corrected = 2 * shape.failover_timeout.as_millis() + 4 * PUBLISH + 2 * INFO;
    Span::millis(availability(shape).as_millis() + corrected)
}

/// How soon clients write again after the primary's process is killed in an otherwise healthy
/// group, whatever `failover-timeout` is. The failover takes a fraction of a second; a primary that
/// restarts first waits up to 3 s for its replicas, and writes wait 1.5 s more for one to attach;
/// a client takes up to 2 s to time out.
pub(super) const RESUMES: Span = Span::millis(3000 + 1500 + 2000 + 1000);
