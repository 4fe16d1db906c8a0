//! Clients that change users and directives, and try passwords that have been revoked.
//!
//! The client on each host rotates the password of a user of its own. So that user's confirmed
//! passwords have an order, whatever becomes of the attempts that were not confirmed.

use super::pods::{Set, Site};
use crate::client::{Client, Connection};
use crate::deployment::Outcome;
use config::{Config, find};
use machine::Span;
use sim::World;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

const CHANGE_PERIOD: Span = Span::secs(12);
const PROBE_PERIOD: Span = Span::millis(600);
/// Longer than a server takes to confirm or refuse a change.
const TIMEOUT: Span = Span::secs(15);
/// Longer than a server trusts its users without a majority.
const ISOLATION_TIME: Span = Span::secs(4);
/// The client of server 0 changes this in turn with its user.
const DIRECTIVE: &str = "slowlog-max-len";

/// A user, by the number of its client's server, or the directive.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Setting {
    User(usize),
    Directive,
}

/// What the clients of a deployment have been promised.
#[derive(Default)]
pub(super) struct Ledger {
    /// Each setting's confirmed values, oldest first.
    confirmed: BTreeMap<Setting, Vec<u64>>,
    /// The setting of each value that was not confirmed, and so may take effect at any time.
    unconfirmed: BTreeMap<u64, Setting>,
    /// The last confirmed value in the function library of each server's client.
    pub(super) libraries: BTreeMap<usize, u64>,
    /// Those clients have stopped.
    pub(super) keeps_libraries: bool,
    last_value: u64,
    /// A recovery may lose changes with the servers that it gives up.
    is_suspended: bool,
    violation: Option<String>,
}

impl Ledger {
    /// Invariant: a password that was revoked with a confirmation works on no server.
    pub(super) fn check(&self) -> Outcome<()> {
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// Promises nothing until [`Ledger::resume`].
    pub(super) fn suspend(&mut self) {
        self.is_suspended = true;
        self.confirmed.clear();
        self.libraries.clear();
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.is_suspended
    }

    pub(super) fn record_violation(&mut self, text: String) {
        self.violation = Some(text);
    }

    /// A value that is larger than all earlier ones.
    pub(super) fn next_value(&mut self) -> u64 {
        self.last_value += 1;
        1000 + self.last_value
    }

    pub(super) fn resume(&mut self) {
        self.is_suspended = false;
    }

    /// The first setting whose last confirmed value a server has lost.
    fn undone(&self, config: &Config) -> Option<Setting> {
        let has = |setting: Setting, value: u64| match setting {
            Setting::User(number) => {
                let (name, password) = (format!("user{number}"), value.to_string());
                config.admission.acl.authenticate(name.as_bytes(), password.as_bytes()).is_some()
            }
            Setting::Directive => find(DIRECTIVE)
                .is_some_and(|found| config.value(found) == value.to_string().as_bytes()),
        };
        let is_undone = |(setting, values): &(&Setting, &Vec<u64>)| {
            let unconfirmed =
                self.unconfirmed.iter().filter(|(_, of)| of == setting).map(|(value, _)| value);
            !values.last().into_iter().chain(unconfirmed).any(|value| has(**setting, *value))
        };
        self.confirmed.iter().find(is_undone).map(|(setting, _)| *setting)
    }
}

/// Succeeds if every declared server has every confirmed change.
pub(super) fn check_settings(set: &Set, world: &World) -> Outcome<()> {
    for (number, pod) in set.pods[..set.count].iter().enumerate() {
        if let Some(setting) =
            pod.inspect(world, |node, _| set.ledger.borrow().undone(node.config())).flatten()
        {
            return Err(format!("server {number} lacks the confirmed change of {setting:?}"));
        }
    }
    Ok(())
}

impl Site {
    /// Waits until a change has been confirmed, so that the other checks cannot hold by default.
    pub(super) fn await_confirmed_change(&mut self) -> Outcome<()> {
        let has_change = |site: &Site| !site.sets[0].ledger.borrow().confirmed.is_empty();
        self.wait_until("no change of the settings is confirmed", has_change)?;
        self.wait(|site| check_settings(&site.sets[0], &site.world)).map(drop)
    }

    /// Invariant: a server that has data and is cut off does not serve its own user.
    pub(super) fn isolate_server(&mut self) -> Outcome<()> {
        let isolated = self.any_server();
        for other in self.running().into_iter().filter(|number| *number != isolated) {
            self.world.cut(self.sets[0].pods[isolated].host, self.sets[0].pods[other].host);
        }
        self.run(ISOLATION_TIME)?;
        self.hang_up(isolated)?;
        let has_data = self.report(isolated).is_some_and(|report| report.replication.has_data);
        if has_data && self.ask(isolated, &["CONFIG", "GET", "dir"])?.is_some() {
            return Err(format!("server {isolated} is cut off, and serves the servers' own user"));
        }
        self.world.heal_all();
        Ok(())
    }
}

/// What a connection is for.
#[derive(Clone, Copy)]
pub(super) enum Task {
    Change(u64),
    /// A user, and a password of it that is revoked.
    Probe(usize, u64),
}

/// Opens a connection to a port of its host for each change or probe.
#[derive(Clone)]
pub(super) struct SettingsClient {
    pub(super) ledger: Rc<RefCell<Ledger>>,
    pub(super) is_given_up: Rc<Cell<bool>>,
    pub(super) server: usize,
    pub(super) port: u16,
    pub(super) makes_changes: bool,
    pub(super) task: Option<Task>,
}

impl SettingsClient {
    fn rest(&mut self, conn: &mut Connection<'_>) {
        self.task = None;
        conn.close();
        conn.rest(if self.makes_changes { CHANGE_PERIOD } else { PROBE_PERIOD });
    }

    fn change(&self, conn: &mut Connection<'_>) -> Task {
        let mut ledger = self.ledger.borrow_mut();
        let (value, user) = (ledger.next_value(), self.server);
        // A cluster's proxy is not part of this simulation.
        conn.send("DEPLOYMENT PROXIED");
        // Before the servers share their settings, the change would be a local one.
        conn.send("DEPLOYMENT SETTINGS DROP USER nobody");
        let is_directive = user == 0 && conn.rng.one_in(2);
        ledger
            .unconfirmed
            .insert(value, if is_directive { Setting::Directive } else { Setting::User(user) });
        Task::Change(value)
    }

    fn probe(&self, conn: &mut Connection<'_>) -> Option<Task> {
        let ledger = self.ledger.borrow();
        let revoked =
            ledger.confirmed.iter().filter_map(|(setting, values)| match (setting, &values[..]) {
                (Setting::User(user), [.., revoked, _]) => Some((*user, *revoked)),
                _ => None,
            });
        let revoked: Vec<(usize, u64)> = revoked.collect();
        let (user, password) = (!revoked.is_empty()).then(|| conn.rng.pick(&revoked))?;
        conn.send(&format!("AUTH user{user} {password}"));
        conn.send("DBSIZE");
        Some(Task::Probe(user, password))
    }

    fn on_change_reply(&mut self, value: u64, reply: &Value, conn: &mut Connection<'_>) {
        let mut ledger = self.ledger.borrow_mut();
        match (reply, ledger.unconfirmed[&value]) {
            (Value::Integer(_), Setting::Directive) => {
                conn.send(&format!("CONFIG SET {DIRECTIVE} {value}"))
            }
            (Value::Integer(_), Setting::User(user)) => {
                conn.send(&format!("ACL SETUSER user{user} on resetpass >{value} +@all"));
            }
            (Value::Error(_), _) => {}
            _ if conn.is_busy() || ledger.is_suspended => {}
            (_, setting) => {
                ledger.unconfirmed.remove(&value);
                ledger.confirmed.entry(setting).or_default().push(value);
            }
        }
    }
}

impl Client for SettingsClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        if self.is_given_up.get() || self.ledger.borrow().is_suspended {
            return self.rest(conn);
        }
        self.task = None;
        conn.connect_to((Ipv4Addr::LOCALHOST, self.port).into());
        conn.wake_in(TIMEOUT);
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.task = if self.makes_changes { Some(self.change(conn)) } else { self.probe(conn) };
        if self.task.is_none() {
            self.rest(conn);
        }
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        self.rest(conn);
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        let has_failed = matches!(reply, Value::Error(_));
        match self.task {
            Some(Task::Change(value)) => self.on_change_reply(value, reply, conn),
            Some(Task::Probe(user, password)) if !has_failed && !conn.is_busy() => {
                let mut ledger = self.ledger.borrow_mut();
                if !ledger.is_suspended && !self.is_given_up.get() {
                    let server = self.server;
                    ledger.violation = Some(format!(
                        "server {server} accepts the revoked password {password} of user{user}"
                    ));
                }
            }
            _ => {}
        }
        if has_failed || !conn.is_busy() {
            self.rest(conn);
        }
    }
}
