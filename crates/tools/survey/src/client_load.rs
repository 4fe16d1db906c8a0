//! The load that each user and client name causes, from two readings of `INFO clientstats`.

use crate::deployment::Deployment;
use crate::reading::CLIENT_NAME;
use client::info::{Info, attribute, number};
use std::collections::BTreeMap;
use std::time::Duration;
use wire::percent;

/// The connections with one user and client name, and their rates per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientLoad {
    /// The ACL user.
    pub user: String,
    /// The name from CLIENT SETNAME. It may be empty.
    pub name: String,
    /// The open connections.
    pub connections: u64,
    /// Commands.
    pub commands: f64,
    /// Microseconds that the server has spent on them.
    pub busy_us: f64,
    /// Bytes received.
    pub input_bytes: f64,
    /// Bytes sent.
    pub output_bytes: f64,
}

/// The lines of the section, by user and client name.
fn accounts(info: &Info) -> BTreeMap<(&str, &str), &str> {
    let lines = info.with_prefix("clientstat").map(|(_, line)| line);
    lines
        .filter_map(|line| Some((attribute(line, "user").zip(attribute(line, "name"))?, line)))
        .collect()
}

/// Decodes a name, unless it is not text that a terminal can show.
fn readable(encoded: &str) -> String {
    let text = percent::decode(encoded.as_bytes()).and_then(|bytes| String::from_utf8(bytes).ok());
    text.filter(|text| !text.contains(char::is_control)).unwrap_or_else(|| encoded.into())
}

/// The load between two readings of one process.
pub(crate) fn between(earlier: &Info, later: &Info, elapsed: Duration) -> Vec<ClientLoad> {
    let earlier = accounts(earlier);
    if earlier.is_empty() {
        // That reading has failed: it would at least show the connection that has asked.
        return Vec::new();
    }
    let load = |(owner @ (user, name), line): ((&str, &str), &str)| {
        let before = earlier.get(&owner).copied().unwrap_or_default();
        // CONFIG RESETSTAT lowers the counters.
        let rate = |counter| {
            number(line, counter).saturating_sub(number(before, counter)) as f64
                / elapsed.as_secs_f64()
        };
        ClientLoad {
            user: readable(user),
            name: readable(name),
            connections: number(line, "connections"),
            commands: rate("calls"),
            busy_us: rate("usec"),
            input_bytes: rate("net_input_bytes"),
            output_bytes: rate("net_output_bytes"),
        }
    };
    accounts(later).into_iter().filter(|((_, name), _)| *name != CLIENT_NAME).map(load).collect()
}

impl Deployment {
    /// The active clients of all nodes together, those that take the most CPU time first.
    pub fn busiest_clients(&self) -> Vec<ClientLoad> {
        let readings = self.nodes.iter().filter_map(|node| node.reading());
        let mut totals: BTreeMap<(&str, &str), ClientLoad> = BTreeMap::new();
        for load in readings.flat_map(|reading| &reading.clients) {
            let (user, name) = (load.user.clone(), load.name.clone());
            let new = ClientLoad { user, name, ..ClientLoad::default() };
            let total = totals.entry((&load.user, &load.name)).or_insert(new);
            total.connections += load.connections;
            total.commands += load.commands;
            total.busy_us += load.busy_us;
            total.input_bytes += load.input_bytes;
            total.output_bytes += load.output_bytes;
        }
        let is_active = |load: &ClientLoad| load.connections > 0 || load.commands > 0.0;
        let mut clients = Vec::from_iter(totals.into_values().filter(is_active));
        clients.sort_by(|a, b| b.busy_us.total_cmp(&a.busy_us));
        clients
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_decoded_unless_it_would_control_the_terminal() {
        let names = ["%E7%94%A8%E6%88%B7", "job%3D7", "%1B[2J", "%FF"].map(readable);
        assert_eq!(names, ["用户", "job=7", "%1B[2J", "%FF"]);
    }

    #[test]
    fn an_account_is_known_by_its_user_and_name_and_not_by_its_number() {
        let earlier = Info("clientstat0:user=web,name=a,connections=1,calls=10,usec=50\r\n".into());
        let later = Info(
            "clientstat0:user=batch,name=,connections=0,calls=4,usec=8\r\n\
             clientstat1:user=web,name=a,connections=3,calls=30,usec=250\r\n\
             clientstat2:user=web,name=holdfast-doctor,connections=1,calls=9,usec=9\r\n"
                .into(),
        );
        let loads = between(&earlier, &later, Duration::from_secs(2));
        let rates =
            loads.iter().map(|own| (&*own.user, own.connections, own.commands, own.busy_us));
        assert_eq!(Vec::from_iter(rates), [("batch", 0, 2.0, 4.0), ("web", 3, 10.0, 100.0)]);
    }
}
