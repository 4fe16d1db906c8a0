//! Constants shared by servers and Sentinels.

/// Sentinels subscribe to this channel on every server that they monitor.
pub const HELLO_CHANNEL: &str = "__sentinel__:hello";

/// A Holdfast server publishes this there, to its own subscribers only, before it exits on request.
/// Redis Sentinels ignore it, as it is no hello message.
pub const SHUTDOWN_NOTICE: &str = "shutdown";
