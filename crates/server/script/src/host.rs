//! The interface through which a running script calls its server.

use machine::Level;
use wire::reply::Protocol;

/// The server operations available to a script.
pub trait Host {
    /// Runs a command and appends its reply in the script's protocol. A rejected command also
    /// produces an error reply.
    fn call(&mut self, args: &[&[u8]], reply: &mut Vec<u8>);

    /// Whether the script should yield now, because its commands have taken long or the server is
    /// stopping it. The engine asks after each command.
    fn ends_slice(&mut self) -> bool {
        false
    }

    /// Sets the protocol of later replies (`redis.setresp`).
    fn set_protocol(&mut self, protocol: Protocol);

    /// Sets where later writes are propagated (`redis.set_repl`).
    fn set_propagation(&mut self, passed: Propagation);

    /// Returns whether the script's user may run a command, or `None` if the command is unknown.
    fn may_run(&mut self, args: &[&[u8]]) -> Option<bool>;

    /// Writes to the log.
    fn log(&mut self, level: Level, text: &[u8]);
}

/// Where a script's writes are propagated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Propagation {
    /// The append-only file.
    pub aof: bool,
    /// Replicas.
    pub replicas: bool,
}
