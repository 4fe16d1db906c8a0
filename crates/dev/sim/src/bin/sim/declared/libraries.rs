//! Clients that replace function libraries on the client ports of a cluster, and call them on any
//! shard.
//!
//! The client on each host has a library of its own, whose function returns a growing number.

use super::pods::Site;
use super::settings::Ledger;
use crate::client::{Client, Connection};
use crate::deployment::Outcome;
use machine::Span;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

const PERIOD: Span = Span::secs(2);
/// Longer than a server waits for the other shards.
const TIMEOUT: Span = Span::secs(8);

impl Site {
    /// Invariant: once the clients have stopped, all shards end with the same libraries, also after
    /// a change that has failed halfway.
    pub(super) fn await_same_libraries(&mut self) -> Outcome<()> {
        self.sets[0].ledger.borrow_mut().keeps_libraries = true;
        self.wait_until("the shards keep different function libraries", |site| {
            let reports = site.running().into_iter().filter_map(|number| site.report(number));
            let owners = reports
                .filter(|report| report.lossless.is_serving && !report.cluster.slots.is_empty());
            BTreeSet::from_iter(owners.map(|report| report.functions.library_digest)).len() <= 1
        })
        .map(drop)
    }
}

/// What a connection is for.
#[derive(Clone, Copy)]
pub(super) enum Task {
    Load { value: u64 },
    Call { library: usize, confirmed: u64 },
}

/// Opens a connection to the client port of its host for each command.
#[derive(Clone)]
pub(super) struct LibraryClient {
    pub(super) ledger: Rc<RefCell<Ledger>>,
    pub(super) is_given_up: Rc<Cell<bool>>,
    pub(super) server: usize,
    pub(super) port: u16,
    pub(super) task: Option<Task>,
}

impl LibraryClient {
    fn rest(&mut self, conn: &mut Connection<'_>) {
        self.task = None;
        conn.close();
        conn.rest(PERIOD);
    }

    fn has_promises(&self) -> bool {
        !self.is_given_up.get() && !self.ledger.borrow().is_suspended()
    }

    fn load(&self, conn: &mut Connection<'_>) -> Task {
        let (value, own) = (self.ledger.borrow_mut().next_value(), self.server);
        let text = format!(
            "#!lua name=l{own}\nredis.register_function('f{own}', function() return {value} end)"
        );
        conn.send_arguments(&["FUNCTION", "LOAD", "REPLACE", &text]);
        Task::Load { value }
    }
}

impl Client for LibraryClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        if !self.has_promises() || self.ledger.borrow().keeps_libraries {
            return self.rest(conn);
        }
        self.task = None;
        conn.connect_to((Ipv4Addr::LOCALHOST, self.port).into());
        conn.wake_in(TIMEOUT);
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        let confirmed = Vec::from_iter(self.ledger.borrow().libraries.clone());
        self.task = Some(if confirmed.is_empty() || conn.rng.one_in(6) {
            self.load(conn)
        } else {
            let (library, confirmed) = conn.rng.pick(&confirmed);
            let key = conn.rng.between(0, 1000);
            conn.send(&format!("FCALL f{library} 1 key{key}"));
            Task::Call { library, confirmed }
        });
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        self.rest(conn);
    }

    /// Invariant: no shard runs older code than the last that was confirmed.
    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        let (task, server) = (self.task.filter(|_| self.has_promises()), self.server);
        match (task, reply) {
            (Some(Task::Load { value }), Value::Bulk(_)) => {
                self.ledger.borrow_mut().libraries.insert(server, value);
            }
            (Some(Task::Call { library, confirmed }), _) => {
                let is_outdated = match reply {
                    Value::Integer(value) => value.unsigned_abs() < confirmed,
                    Value::Error(text) => text.starts_with(b"ERR Function not found"),
                    _ => true,
                };
                if is_outdated {
                    self.ledger.borrow_mut().record_violation(format!(
                        "server {server} lacks version {confirmed} of the library l{library}"
                    ));
                }
            }
            _ => {}
        }
        self.rest(conn);
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::Plan;
    use super::*;
    use crate::lossless::Persistence;
    use deployment::Shape;

    /// A cluster of three shards whose own library clients are idle, and its primaries.
    fn cluster() -> Outcome<(Site, Vec<usize>)> {
        let shape = Shape { is_cluster: true, shards: 3, replicas: 1 };
        let plan = Plan { shape, persistence: Persistence::Always, spares: 0, ..Plan::new(1) };
        let mut site = Site::new(&plan);
        site.sets[0].ledger.borrow_mut().keeps_libraries = true;
        for number in 0..shape.data_nodes() {
            site.configure(0, number);
            site.start(0, number);
        }
        site.settle(0)?;
        let is_primary =
            |number: &usize| site.report(*number).is_some_and(|own| own.lossless.is_serving);
        let primaries = Vec::from_iter(site.running().into_iter().filter(is_primary));
        Ok((site, primaries))
    }

    fn library(name: &str, result: usize) -> String {
        format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"
        )
    }

    #[test]
    fn concurrent_changes_of_one_library_leave_the_same_code_on_all_shards() -> Outcome<()> {
        let (mut site, primaries) = cluster()?;
        for round in 1..=5 {
            for &number in &primaries {
                let text = library("a", 100 * round + number);
                site.send(number, &["FUNCTION", "LOAD", "REPLACE", &text]);
            }
            site.run(Span::secs(1))?;
            let results = primaries.iter().map(|number| site.ask(*number, &["FCALL", "a", "0"]));
            let results = results.collect::<Outcome<BTreeSet<_>>>()?;
            let is_new = |result: &String| result.contains(&format!("{round}0"));
            assert!(results.len() == 1 && results.iter().flatten().any(is_new), "{results:?}");
        }
        Ok(())
    }

    #[test]
    fn the_manager_repairs_changes_that_have_reached_only_one_shard() -> Outcome<()> {
        let (mut site, primaries) = cluster()?;
        for &number in &primaries {
            // A primary leaves it to a proxy to send the command to the other shards.
            site.ask(number, &["DEPLOYMENT", "PROXIED"])?;
            for name in ["common", &format!("own{number}")] {
                let reply = site.ask(number, &["FUNCTION", "LOAD", &library(name, number)])?;
                assert!(reply.is_some());
            }
        }
        site.run(Span::secs(2))?;
        site.await_same_libraries()?;
        for number in primaries {
            assert_eq!(site.report(number).map(|report| report.functions.library_count), Some(4));
        }
        Ok(())
    }
}
