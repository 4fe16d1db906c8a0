//! What the proxy ports of a deployment and its servers say to each other, in addition to the
//! requests of clients. See docs/internals/proxy.md.

/// Precedes a cursor of SCAN that visits the slots in order, whichever nodes have them.
pub const SLOT_CURSOR: &[u8] = b"slots:";

/// The fieldset of a HIMPORT SET whose values follow the names of their fields.
pub const INLINE_FIELDSET: &[u8] = b"holdfast:inline";

/// The error of a replica for a proxy's read, which the proxy then sends to the primary.
pub const NOT_IN_SYNC: &str = "MASTERDOWN This replica is not in sync with its primary";

/// The error of a server that may have missed a change of its users.
pub const UNVERIFIED_USERS: &str = "LOADING This server cannot verify that its users are current, \
    because it does not reach a majority of its deployment. Authenticate as the user that the \
    servers use for each other, or have that user send DEPLOYMENT SETTINGS TRUST";

/// Part of the error for a CONFIG SET that a proxy port cannot apply to the whole deployment.
pub const LOCAL_DIRECTIVE: &str = "this directive applies to one server";
