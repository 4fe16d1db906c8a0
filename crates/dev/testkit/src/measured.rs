//! The servers that benchmarks and latency tests measure, and the median of their results.

use crate::{Program, Server, TIMEOUT, TestDir, cores, ports};
use anyhow::Result;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

/// A named command line.
#[derive(Clone)]
pub struct CommandLine {
    /// The name in tables.
    pub name: String,
    /// The executable and its arguments. `{port}` and `{bus}` are replaced by reserved ports.
    pub command: Vec<String>,
}

impl CommandLine {
    /// A server without persistence, from the executable at `path`.
    pub fn server(program: Program, path: PathBuf) -> Self {
        let mut command = vec![path.to_string_lossy().into_owned()];
        let arguments = ["--port", "{port}", "--save", "", "--appendonly", "no"];
        command.extend(program.subcommand().into_iter().chain(arguments).map(String::from));
        Self { name: program.name().into(), command }
    }

    /// The same command line with more arguments, which are separated by spaces.
    #[must_use]
    pub fn with(&self, arguments: &str) -> Self {
        let mut program = self.clone();
        program.command.extend(arguments.split_whitespace().map(String::from));
        program
    }

    /// Starts it with the CPU affinity of this thread, and waits until it listens.
    pub fn start(&self) -> Result<Server> {
        let server = Server::try_run(TestDir::new(), |dir, port| {
            let (port, bus) = (port.to_string(), ports::reserve().to_string());
            let fill = |word: &String| word.replace("{port}", &port).replace("{bus}", &bus);
            let mut command = Command::new(&self.command[0]);
            command.args(self.command[1..].iter().map(fill)).current_dir(dir.data());
            command
        })?;
        Ok(Server { name: self.name.clone(), ..server })
    }
}

/// Starts all of them on the server's core, and moves this thread to the load generator's.
pub fn start_all(commands: &[CommandLine]) -> Result<Vec<Server>> {
    cores::on_server_core(|| commands.iter().map(CommandLine::start).collect())
}

/// Opens a raw connection to a loopback port, for loads that must cost little.
pub fn connect(port: u16) -> Result<TcpStream> {
    let socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

/// The median of at least one value.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    (values[(values.len() - 1) / 2] + values[values.len() / 2]) / 2.0
}
