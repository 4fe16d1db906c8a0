//! The moment at which all proxies turn to the cluster, or none: see [`Marks`].

use super::peer::Peer;
use super::plan::Plan;
use super::target::Target;
use crate::Error;
use proxy::Marks;
use tool_client::Code;
use wire::value::Value;

/// See the module's documentation.
pub(super) struct Switch<'p> {
    plan: &'p Plan,
    marks: Marks,
    target: Target,
}

/// Proxies hold their clients as long as these connections stand.
pub(super) struct Held(Vec<Peer>);

impl<'p> Switch<'p> {
    /// Refuses a pool that has moved: its servers' data is stale.
    pub(super) fn new(plan: &'p Plan, mut target: Target) -> Result<Self, Error> {
        let (pool, marks) = (&plan.pool, Marks::of(&plan.pool));
        if target.owner(&marks.moved).say(&["EXISTS", &marks.moved])? != "0" {
            let key = &marks.moved;
            return Err(Error::Finding(format!(
                "[ERR] Pool {pool} has moved here before, says the key {key}."
            )));
        }
        Ok(Switch { plan, marks, target })
    }

    /// Finds out whether each proxy reaches this cluster.
    pub(super) fn rehearse(&mut self) -> Result<(), String> {
        let reached = self.issue_ticket();
        self.target.owner(&self.marks.ticket).say(&["DEL", &self.marks.ticket])?;
        reached.map(drop)
    }

    /// Sets the ticket; the proxies, each of which has seen it.
    fn issue_ticket(&mut self) -> Result<Vec<Peer>, String> {
        let ticket = getrandom::u64().map_err(|why| why.to_string())?.to_string();
        self.target.owner(&self.marks.ticket).say(&["SET", &self.marks.ticket, &ticket])?;
        let reach = |place| {
            let mut proxy = Peer::open(place, self.plan.proxy_login.as_ref())?;
            match proxy.call(&["PROXY", "TICKET"])? {
                Value::Bulk(seen) if seen == ticket.as_bytes() => Ok(proxy),
                Value::Error(_) => Err(proxy.blame(
                    "it does not reach the cluster. Are 'cluster' and 'redis_auth' right for it?",
                )),
                _ => Err(proxy.blame("its pool names another cluster")),
            }
        };
        self.plan.proxies.iter().map(reach).collect()
    }

    /// Returns when no request of any client is on its way.
    pub(super) fn hold(&mut self) -> Result<Held, String> {
        let mut proxies = self.issue_ticket()?;
        proxies.iter_mut().try_for_each(|proxy| proxy.say(&["PROXY", "HOLD"]).map(drop))?;
        Ok(Held(proxies))
    }

    /// Decides it, and lets the proxies go.
    pub(super) fn commit(&mut self, Held(proxies): Held) -> Result<(), String> {
        let Marks { ticket, moved } = &self.marks;
        let unswitched = |why| format!("[ERR] {why}\n*** The pool's servers go on serving.");
        self.target.check_evictions().map_err(unswitched)?;
        let unknown = |why| format!("[ERR] {why}\n*** The proxies switch if key {moved} exists.");
        match self.target.owner(ticket).link.query(&["RENAME", ticket, moved]) {
            Err(why) if why.is(Code::NoSuchKey) => {
                let why = "A proxy was started again, or has not waited any longer";
                return Err(unswitched(format!("{why}.")));
            }
            Err(why) => return Err(unknown(why.to_string())),
            Ok(_) => self.target.secure().map_err(unknown)?,
        }
        drop(proxies);
        Ok(())
    }
}
