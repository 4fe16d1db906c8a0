//! Replicas of the servers that a benchmark measures.

use testkit::measured::CommandLine;

/// The command line of a primary or replica whose link survives any lag.
pub(crate) fn configured(program: &CommandLine) -> CommandLine {
    program.with("--repl-diskless-sync-delay 0 --client-output-buffer-limit replica 0 0 0")
}
