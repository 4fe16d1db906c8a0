//! The directives that the servers of the long-running tests share.

use testkit::{Program, ServerOptions};

/// `repl-backlog-size`: more than is written during the test of a replication chain.
pub(super) const BACKLOG: &str = "67108864";

/// The options of a server. It sends no replication PINGs: they would put an idle primary ahead of
/// its replicas, and it could not resync partially after a failover.
pub(super) fn server(program: Program) -> ServerOptions {
    let options = ServerOptions::new(program).no_sync_delay();
    let options = options.args(&["--protected-mode", "no", "--save", ""]);
    options.args(&["--repl-backlog-size", BACKLOG, "--repl-ping-replica-period", "3600"])
}

/// The reason why `replica` cannot load a full sync from `primary`, if there is one.
pub(super) fn sync_obstacle(primary: Program, replica: Program) -> Option<&'static str> {
    let is_rejected = primary == Program::Valkey && replica == Program::Redis;
    is_rejected.then_some("Valkey 9.1 sends RDB version 11, which redis-server 7.0 does not read")
}
