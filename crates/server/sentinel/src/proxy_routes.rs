//! Routes for `proxy-port`: tells the forwarder the address of each group's primary.

use crate::group::Group;
use crate::sentinel::Sentinel;
use connector::{HoldRoute, Route, Target};
use machine::Out;
use session::Admission;
use std::collections::BTreeMap;

/// The routes last sent, and the state change that they reflect.
#[derive(Default)]
pub(crate) struct Routes {
    sent: BTreeMap<String, Route>,
    change: Option<u64>,
}

fn route(group: &Group, admission: &Admission) -> Route {
    // By IP address: the port keeps working when the primary's name stops resolving. Until
    // the address is known, the route has no target and its clients wait. A route by name would
    // change a moment later, which disconnects them.
    let address = group.address();
    let port = if address.ip.is_empty() { 0 } else { address.port };
    let target = Target { host: address.ip.clone(), port };
    // A password of the servers protects the port, whether or not the Sentinel has one.
    let private_only = admission.private_only && group.settings.login.password.is_empty();
    let (name, port) = (group.name.clone(), group.settings.proxy_port);
    Route { name, port, target, private_only }
}

impl Sentinel {
    /// Has the forwarder hold the requests for a primary that is about to be replaced, so that none
    /// is unanswered when that pauses its clients.
    pub(crate) fn hold_route(&self, name: &str, out: &mut Out) {
        let is_pending = |group: &Group| group.address().is_same(&group.primary.address);
        if let Some(to) = self.server_config.forwarder
            && self.groups.get(name).is_some_and(is_pending)
        {
            out.send_message(to, Box::new(HoldRoute(name.into())));
        }
    }

    /// Sends the changed routes to the forwarder.
    pub(crate) fn send_routes(&mut self, out: &mut Out) {
        let Some(to) = self.server_config.forwarder else { return };
        let changes = Some(self.state.changes());
        if std::mem::replace(&mut self.routes.change, changes) == changes {
            return;
        }
        let wanted = self.groups.values().filter(|group| group.settings.proxy_port > 0);
        let wanted: BTreeMap<String, Route> = wanted
            .map(|group| (group.name.clone(), route(group, &self.server_config.admission)))
            .collect();
        let previous = std::mem::replace(&mut self.routes.sent, wanted);
        let wanted = &self.routes.sent;
        for (name, old) in &previous {
            if !wanted.contains_key(name) {
                out.send_message(to, Box::new(Route { port: 0, ..old.clone() }));
            }
        }
        for (name, new) in wanted {
            if previous.get(name) != Some(new) {
                out.send_message(to, Box::new(new.clone()));
            }
        }
    }
}
