//! The shell commands in remedies, which work as they are printed.
//!
//! A value that the operator has to choose is a shell variable, as in `"${ZONE:?}"`. The shell then
//! refuses the command until the variable is set, so that a placeholder never becomes a password.

use crate::shell::quote;
use survey::{Deployment, Reading};

/// Builds the commands for the nodes of one deployment.
pub(super) struct Commands<'d> {
    deployment: &'d Deployment,
    /// The connection options, each after a space.
    options: String,
}

impl<'d> Commands<'d> {
    pub(super) fn new(deployment: &'d Deployment, options: &[String]) -> Self {
        let options = options.iter().fold(String::new(), |all, word| all + " " + &quote(word));
        Commands { deployment, options }
    }

    /// Runs a subcommand of `holdfast` with the address of a node.
    pub(super) fn tool(&self, subcommand: &str, node: usize) -> String {
        self.tool_at(subcommand, &self.address(node))
    }

    /// The same with an address that is ready for the shell.
    pub(super) fn tool_at(&self, subcommand: &str, address: &str) -> String {
        format!("holdfast {subcommand}{} {address}", self.options)
    }

    /// Like [`Self::tool`], for a subcommand that finds the other nodes from any that is running.
    pub(super) fn tool_at_any_node(&self, subcommand: &str) -> String {
        let running = self.deployment.nodes.iter().position(|node| node.reading().is_some());
        self.tool(subcommand, running.unwrap_or(0))
    }

    /// Sends requests to each of these nodes. After an error, that node gets no further request.
    pub(super) fn send(&self, nodes: &[usize], requests: &[&str]) -> String {
        let send_to = |address: &str| {
            Vec::from_iter(requests.iter().map(|request| self.cli(address, request))).join(" && ")
        };
        match Vec::from_iter(nodes.iter().map(|node| self.address(*node))).as_slice() {
            [only] => send_to(only),
            all => format!("for node in {}; do {}; done", all.join(" "), send_to("$node")),
        }
    }

    /// Changes directives on each of these servers, and saves their files if they have any.
    pub(super) fn configure(&self, servers: &[usize], directives: &str) -> String {
        let set = format!("CONFIG SET {directives}");
        if servers.iter().any(|server| self.reading(*server).is_some_and(has_config_file)) {
            self.send(servers, &[&set, "CONFIG REWRITE"])
        } else {
            self.send(servers, &[&set])
        }
    }

    /// Like [`Self::configure`], but through a proxy port if a deployment has one. The change then
    /// reaches all its servers, also those that are down or join later.
    pub(super) fn configure_deployment(&self, servers: &[usize], directives: &str) -> String {
        let proxy = |server: &usize| {
            let port = self.reading(*server)?.config.number("proxy-port")?;
            let port = u16::try_from(port).ok().filter(|port| *port > 0)?;
            Some((self.deployment.nodes[*server].address.0.clone(), port))
        };
        match servers.iter().find_map(proxy).filter(|_| self.deployment.is_declared()) {
            Some(proxy) => {
                self.cli(&quote(&survey::name(&proxy)), &format!("CONFIG SET {directives}"))
            }
            None => self.configure(servers, directives),
        }
    }

    fn cli(&self, address: &str, request: &str) -> String {
        format!("holdfast cli -e{} -u redis://{address} {request}", self.options)
    }

    fn address(&self, node: usize) -> String {
        quote(&self.deployment.nodes[node].name())
    }

    fn reading(&self, node: usize) -> Option<&Reading> {
        self.deployment.nodes[node].reading()
    }
}

/// Whether CONFIG REWRITE has a file to write.
pub(super) fn has_config_file(reading: &Reading) -> bool {
    reading.info.field("config_file").is_some_and(|path| !path.is_empty())
}
