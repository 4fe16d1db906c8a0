//! The interface through which a running script calls its server.

use machine::Level;
use wire::reply::Protocol;

/// The server operations available to a script.
pub trait Host {
    /// Runs a command and appends its reply in the script's protocol. A rejected command also
    /// produces an error reply.
    fn call(&mut self, args: &[&[u8]], reply: &mut Vec<u8>);

    /// Decides whether the script goes on. The engine asks after each command, and after every few
    /// steps. It counts steps but has no clock, and one step can take long.
    fn pace(&mut self) -> Pace {
        Pace::Continue
    }

    /// The script is about to get an error, because it has run too long where it cannot yield.
    fn on_stuck(&mut self) {}

    /// Sets the protocol of later replies (`redis.setresp`).
    fn set_protocol(&mut self, protocol: Protocol);

    /// Sets where later writes are propagated (`redis.set_repl`).
    fn set_propagation(&mut self, passed: Propagation);

    /// Returns whether the script's user may run a command, or `None` if the command is unknown.
    fn may_run(&mut self, args: &[&[u8]]) -> Option<bool>;

    /// Writes to the log.
    fn log(&mut self, level: Level, text: &[u8]);
}

/// What a running script has to do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    /// It goes on until it has used the steps of its time slice.
    Continue,
    /// It yields as soon as it can.
    Yield,
    /// It ends with an error that it cannot catch.
    Stop,
}

/// Where a script's writes are propagated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Propagation {
    /// The append-only file.
    pub aof: bool,
    /// Replicas.
    pub replicas: bool,
}
