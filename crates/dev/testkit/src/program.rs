//! The server programs that tests run.

use crate::peers::{conda_server, on_path};
use crate::wait::or_panic;
use crate::{Server, TestDir};
use anyhow::{Context, Result};
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

static HOLDFAST: OnceLock<String> = OnceLock::new();

/// A server program.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    /// The binary that [`holdfast`] names.
    Holdfast,
    /// The `redis-server` in `PATH`.
    Redis,
    /// Redis 6.2 from conda-forge.
    Redis62,
    /// Redis 7.2 from conda-forge.
    Redis72,
    /// Redis 8.8 from conda-forge.
    Redis88,
    /// Valkey 9.1 from conda-forge.
    Valkey,
}

impl Program {
    /// The programs that the system tests combine.
    pub const ALL: [Program; 3] = [Program::Holdfast, Program::Redis, Program::Valkey];

    /// The name in tables and options.
    pub fn name(self) -> &'static str {
        match self {
            Program::Holdfast => "holdfast",
            Program::Redis => "redis",
            Program::Redis62 => "redis-6.2",
            Program::Redis72 => "redis-7.2",
            Program::Redis88 => "redis-8.8",
            Program::Valkey => "valkey",
        }
    }

    /// The executable, or an error if it is not available.
    pub fn locate(self) -> Result<PathBuf> {
        match self {
            Program::Holdfast => Ok(holdfast().into()),
            Program::Redis => {
                on_path("redis-server").context("redis-server is not in PATH")?;
                Ok("redis-server".into())
            }
            Program::Redis62 => conda_server("redis-server", "6.2"),
            Program::Redis72 => conda_server("redis-server", "7.2"),
            Program::Redis88 => conda_server("redis-server", "8.8.0"),
            Program::Valkey => conda_server("valkey-server", "9.1.0"),
        }
    }

    /// Starts a server without save points.
    #[track_caller]
    pub fn start(self) -> Server {
        self.start_with(&["--save", ""])
    }

    /// Starts a server with these arguments, in a new directory.
    #[track_caller]
    pub fn start_with(self, arguments: &[&str]) -> Server {
        Server::of(self, TestDir::new(), arguments)
    }

    /// The command that starts a server, without directives.
    pub fn command(self) -> Command {
        let mut command = Command::new(or_panic(self.locate()));
        command.args(self.subcommand());
        command
    }

    pub(crate) fn subcommand(self) -> Option<&'static str> {
        (self == Program::Holdfast).then_some("server")
    }
}

/// The binary under test: the one given to [`set_holdfast`], the one in the variable `HOLDFAST`,
/// or the one that Cargo built with the tests.
pub fn holdfast() -> &'static str {
    HOLDFAST.get_or_init(|| {
        let path = env::var_os("HOLDFAST").or_else(|| env::var_os("CARGO_BIN_EXE_holdfast"));
        absolute(Path::new(&path.expect("run the test with Cargo, or set HOLDFAST")))
    })
}

/// The command that runs [`holdfast`] with these arguments.
pub fn holdfast_command(arguments: &[&str]) -> Command {
    let mut command = Command::new(holdfast());
    command.args(arguments);
    command
}

/// Selects the binary under test. It must be called before [`holdfast`].
pub fn set_holdfast(path: &Path) {
    HOLDFAST.set(absolute(path)).expect("no binary is selected yet");
}

fn absolute(path: &Path) -> String {
    let path = or_panic(path.canonicalize().with_context(|| path.display().to_string()));
    path.into_os_string().into_string().expect("a UTF-8 path")
}
