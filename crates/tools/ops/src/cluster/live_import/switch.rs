//! The cutover, at which either all proxies switch to the cluster or none does: see
//! [`MigrationMarkers`].

use super::plan::Plan;
use crate::cluster::Error;
use client::Code;
use proxy::MigrationMarkers;
use transfer::peer::Peer;
use transfer::target::Target;
use wire::value::Value;

/// Coordinates the cutover through marker keys in the cluster.
pub(super) struct Switch<'p> {
    plan: &'p Plan,
    marks: MigrationMarkers,
    target: Target,
}

/// The proxies pause their clients while these connections stay open.
pub(super) struct Held(Vec<Peer>);

impl<'p> Switch<'p> {
    /// Refuses a pool that was already imported: its servers' data is stale.
    pub(super) fn new(plan: &'p Plan, mut target: Target) -> Result<Self, Error> {
        let (pool, marks) = (&plan.pool, MigrationMarkers::of(&plan.pool));
        if target.owner(&marks.moved).query_text(&["EXISTS", &marks.moved])? != "0" {
            let key = &marks.moved;
            return Err(Error::Finding(format!(
                "[ERR] Pool {pool} was already imported: the key {key} exists."
            )));
        }
        Ok(Switch { plan, marks, target })
    }

    /// Finds out whether each proxy reaches this cluster.
    pub(super) fn check_proxies(&mut self) -> Result<(), String> {
        let reached = self.issue_ticket();
        self.target.owner(&self.marks.ticket).query_text(&["DEL", &self.marks.ticket])?;
        reached.map(drop)
    }

    /// Sets the ticket key, and returns connections to the proxies once each has read it.
    fn issue_ticket(&mut self) -> Result<Vec<Peer>, String> {
        let ticket = getrandom::u64().map_err(|why| why.to_string())?.to_string();
        self.target.owner(&self.marks.ticket).query_text(&["SET", &self.marks.ticket, &ticket])?;
        let reach = |address| {
            let mut proxy = Peer::open(address, &self.plan.proxy_connector)?;
            match proxy.call(&["PROXY", "TICKET"])? {
                Value::Bulk(seen) if seen == ticket.as_bytes() => Ok(proxy),
                Value::Error(_) => Err(proxy.error_text(
                    "it does not reach the cluster. Check its 'cluster' and 'redis_auth' settings.",
                )),
                _ => Err(proxy.error_text("its pool names another cluster")),
            }
        };
        self.plan.proxies.iter().map(reach).collect()
    }

    /// Pauses the clients of all proxies. Returns once no request is in flight.
    pub(super) fn hold(&mut self) -> Result<Held, String> {
        let mut proxies = self.issue_ticket()?;
        proxies.iter_mut().try_for_each(|proxy| proxy.query_text(&["PROXY", "HOLD"]).map(drop))?;
        Ok(Held(proxies))
    }

    /// Commits the cutover and releases the proxies.
    pub(super) fn commit(&mut self, Held(proxies): Held) -> Result<(), String> {
        let MigrationMarkers { ticket, moved } = &self.marks;
        let unswitched = |why| format!("[ERR] {why}\n*** The pool's servers keep serving.");
        self.target.check_evictions().map_err(unswitched)?;
        let unknown = |why| format!("[ERR] {why}\n*** The proxies switch if key {moved} exists.");
        match self.target.owner(ticket).link.query(&["RENAME", ticket, moved]) {
            Err(why) if why.is(Code::NoSuchKey) => {
                let why = "A proxy restarted, or timed out waiting for the switch";
                return Err(unswitched(format!("{why}.")));
            }
            Err(why) => return Err(unknown(why.to_string())),
            Ok(_) => self.target.wait_for_replicas().map_err(unknown)?,
        }
        drop(proxies);
        Ok(())
    }
}
