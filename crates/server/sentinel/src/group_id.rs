//! Keeps deployments apart when a process of one gets an old address of another.
//!
//! Holdfast servers share a random group ID, which a Sentinel learns from its primary. Each
//! connection begins with the [ID that is expected](EXPECTATION), and the other end closes it if it
//! has another. That holds for a host name too: a cached or last known address may be another's.

use crate::group::{Group, Member};
use crate::link::{Owner, Request};
use crate::sentinel::Sentinel;
use machine::{Level, Out};
use wire::sentinel::EXPECTATION;

pub(crate) fn is_group_id(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl Sentinel {
    /// The client name that states the ID which the other end must have.
    pub(crate) fn expectation(&self, owner: &Owner) -> Option<String> {
        match owner {
            Owner::Server(name, _) => self.groups.get(name)?.expectation(),
            Owner::Peer(id) => Some(format!("{EXPECTATION}{id}")),
        }
    }

    /// A server has sent its INFO: learns the primary's ID, and passes it to a server without one.
    pub(crate) fn share_group_id(&mut self, group: &mut Group, member: &Member, out: &mut Out) {
        let expectation = group.expectation();
        let Some((settings, server)) = group.settings_and_server(member) else { return };
        server.is_foreign = false;
        let id = server.info.group.clone();
        // Any other server would take this for the client's name.
        if let Some(name) =
            expectation.filter(|_| id.is_none() && server.text.contains("holdfast_version:"))
        {
            server.link.send(
                &[settings.name("CLIENT"), "SETNAME", &name],
                Request::Expectation,
                out,
            );
        }
        if *member == Member::Primary && id.is_some() && group.id != id {
            group.id = id;
            self.state.save();
        }
    }
}

impl Group {
    fn expectation(&self) -> Option<String> {
        self.id.as_ref().map(|id| format!("{EXPECTATION}{id}"))
    }

    /// A server has rejected the group ID, and counts as down.
    pub(crate) fn on_foreign_server(&mut self, member: &Member, out: &mut Out) {
        let name = self.name.clone();
        let Some((_, server)) = self.settings_and_server(member) else { return };
        if !std::mem::replace(&mut server.is_foreign, true) {
            let text = format_args!(
                "The server at {} belongs to another deployment than '{name}', and counts as down. \
                 If it is the right one, run SENTINEL RESET {name}",
                server.address.host_port(true)
            );
            out.log(Level::Warning, text);
        }
    }
}
