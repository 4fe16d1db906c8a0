//! The users and client names that cause the most load.

use client::table::align;
use serde::Serialize;
use survey::units::size;
use survey::{ClientLoad, Deployment};

/// How many of them a report has.
const SHOWN_CLIENTS: usize = 10;

/// A user and client name, for `doctor --json` and the dashboard.
#[derive(Serialize)]
pub struct ClientJson {
    user: String,
    name: String,
    connections: u64,
    cpu_percent: f64,
    ops_per_sec: u64,
    input_bytes_per_sec: u64,
    output_bytes_per_sec: u64,
}

/// The clients of `doctor --json`, the busiest first.
pub fn clients_json(deployment: &Deployment) -> Vec<ClientJson> {
    let json = |load: ClientLoad| ClientJson {
        cpu_percent: (load.busy_us / 1000.0).round() / 10.0,
        ops_per_sec: load.commands.round() as u64,
        input_bytes_per_sec: load.input_bytes.round() as u64,
        output_bytes_per_sec: load.output_bytes.round() as u64,
        connections: load.connections,
        user: load.user,
        name: load.name,
    };
    deployment.busiest_clients().into_iter().take(SHOWN_CLIENTS).map(json).collect()
}

/// The same as text. It is empty if no server reports its clients.
pub(super) fn client_table(deployment: &Deployment) -> Vec<String> {
    let row = |client: ClientJson| {
        [
            client.user,
            if client.name.is_empty() { "-".into() } else { client.name },
            client.connections.to_string(),
            format!("{:.1}%", client.cpu_percent),
            client.ops_per_sec.to_string(),
            size(client.input_bytes_per_sec),
            size(client.output_bytes_per_sec),
        ]
    };
    let header =
        ["user", "client name", "connections", "CPU", "commands/s", "received/s", "sent/s"];
    let mut rows = vec![header.map(String::from)];
    rows.extend(clients_json(deployment).into_iter().map(row));
    if rows.len() > 1 { align(&rows) } else { Vec::new() }
}
