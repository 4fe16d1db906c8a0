//! The servers under test: child processes on the server's core, each with its own folder.
//!
//! All of them are started once and stay up; one that is idle costs nothing.

use crate::server::{self, TestDir};
use crate::{cores, ports};
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

/// How to start one server.
#[derive(Clone)]
pub struct Program {
    /// What the tables call it.
    pub name: String,
    /// The program and its arguments; `{port}` stands for the port, `{bus}` for another.
    pub command: Vec<String>,
    /// Environment variables to set.
    pub environment: Vec<(String, String)>,
}

impl Program {
    /// A program that takes redis-server's arguments.
    pub fn like_redis(name: &str, path: PathBuf, subcommand: Option<&str>) -> Self {
        let mut command = vec![path.to_string_lossy().into_owned()];
        command.extend(subcommand.map(str::to_string));
        let arguments = ["--port", "{port}", "--save", "", "--appendonly", "no"];
        command.extend(arguments.map(str::to_string));
        Self { name: name.to_string(), command, environment: Vec::new() }
    }
}

/// A running server; stopped when dropped.
pub struct Server {
    /// What the tables call it.
    pub name: String,
    /// Where it listens on the loopback address.
    pub port: u16,
    server: server::Server,
}

/// Starts all of them on the server's core and leaves this thread on the generator's.
pub fn start_all(programs: &[Program]) -> Result<Vec<Server>> {
    cores::on_server_core(|| programs.iter().map(Server::start).collect())
}

impl Server {
    /// Starts one where this thread may run.
    pub fn start(program: &Program) -> Result<Self> {
        let server = server::Server::run(TestDir::new(), |dir, port| {
            let (port, bus) = (port.to_string(), ports::reserve().to_string());
            let fill = |word: &String| word.replace("{port}", &port).replace("{bus}", &bus);
            let mut command = Command::new(&program.command[0]);
            command.args(program.command[1..].iter().map(fill)).current_dir(dir.data());
            command.envs(program.environment.iter().cloned());
            command
        });
        Ok(Self { name: program.name.clone(), port: server.port, server })
    }

    /// Its process.
    pub fn pid(&self) -> u32 {
        self.server.pid()
    }
}
