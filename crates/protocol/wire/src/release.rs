//! The oldest release whose running processes this release works with.

macro_rules! previous {
    () => {
        "0.4.0"
    };
}

/// The only release from which a rolling upgrade is supported.
pub const PREVIOUS: &str = previous!();

/// Why an older peer is refused, with the next step. It completes a sentence that names the peer.
pub const TOO_OLD: &str = concat!(
    "runs a Holdfast release older than ",
    previous!(),
    ". Upgrade all servers to ",
    previous!(),
    " first"
);
