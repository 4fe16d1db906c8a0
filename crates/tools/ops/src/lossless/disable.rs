//! `holdfast lossless disable`: takes all servers out of their deployment, with data and roles.

use crate::lossless::conversion::{Conversion, declared_name, names, read_failure};
use crate::lossless::declaration::{Declaration, leads_to};
use crate::lossless::error::{Error, Result};
use client::reply::field;
use survey::{Kind, Node, Reading, Role};

impl Conversion<'_> {
    /// Returns all shards to asynchronous replication.
    ///
    /// # Errors
    /// A server cannot be reached, or a step has failed.
    pub fn disable(&self) -> Result<()> {
        let mut servers = self.servers()?;
        // That server would remain a member, and could be elected next to the present primary.
        if let Some(problem) = servers.iter().find_map(|node| read_failure(node)) {
            return Err(Error::Refused(format!("{problem} Restore or remove it first.")));
        }
        self.check_peers(&servers)?;
        servers.retain(|node| node.lossless().is_some());
        let declared: Vec<&Node> =
            servers.iter().copied().filter(|node| declared_name(node).is_some()).collect();
        if let Some(name) = self.declared_name() {
            (self.report)(&format!("Removing {} from the deployment '{name}'", names(&declared)));
        }
        // The manager would admit each server again.
        declared.iter().try_for_each(|node| self.set(node, &[("deployment-paused", b"yes")]))?;
        declared.iter().try_for_each(|node| self.keep_password(node))?;
        self.leave_shards(&servers)?;
        let undeclared: [(&str, &[u8]); 4] = [
            ("deployment-name", b""),
            ("deployment-peers", b""),
            ("deployment-paused", b"no"),
            ("deployment-witness-only", b"no"),
        ];
        declared.iter().try_for_each(|node| self.set(node, &undeclared))?;
        servers.iter().try_for_each(|node| self.save_users(node))?;
        let unsaved = self.save(&servers)?;
        if !unsaved.is_empty() {
            self.warn(&format!(
                "The configuration of {} cannot be saved. Remove any deployment-* and lossless \
                 directives from it. Outside a cluster, give each replica replicaof.",
                names(&unsaved)
            ));
        }
        self.report_what_remains(&declared);
        Ok(())
    }

    /// Refuses if `deployment-peers` has a server that the survey has not found. The servers list
    /// only the peers that answer.
    fn check_peers(&self, servers: &[&Node]) -> Result<()> {
        let Some(member) =
            servers.iter().find(|node| node.reading().is_some_and(Reading::is_member))
        else {
            return Ok(());
        };
        let peers = Declaration::read(&self.access.servers, member)?.peers;
        match peers.iter().find(|entry| !servers.iter().any(|node| leads_to(entry, node))) {
            Some(entry) => Err(Error::Refused(format!(
                "{entry} does not answer. Restore it, or remove it from deployment-peers first."
            ))),
            None => Ok(()),
        }
    }

    /// Outside a deployment, a replica does not send its own `requirepass` to its primary.
    fn keep_password(&self, node: &Node) -> client::Result<()> {
        let words = ["CONFIG", "GET", "requirepass", "masterauth"];
        let reply = self.access.servers.query(node.endpoint(), &words)?;
        match [field(&reply, "requirepass"), field(&reply, "masterauth")] {
            [Some(password), Some(own)] if own.is_empty() && !password.is_empty() => {
                self.set(node, &[("masterauth", password.as_bytes())])
            }
            _ => Ok(()),
        }
    }

    /// Ends lossless mode shard by shard. The replicas leave first: once their primary has left, it
    /// renews no lease, and the witnesses would elect one of them.
    fn leave_shards(&self, servers: &[&Node]) -> client::Result<()> {
        let mut servers = servers.to_vec();
        servers.sort_by_key(|node| (is_spare(node), node.role != Role::Replica));
        let is_lossless = |node: &&Node| {
            node.reading().is_some_and(|own| own.is_member() || own.lossless_directive().is_some())
        };
        // Connecting takes longer than leaving, and writes wait until the primary has left too.
        let connect = |node: &Node| self.access.servers.connect(node.endpoint());
        let connections: client::Result<Vec<_>> =
            servers.into_iter().filter(is_lossless).map(connect).collect();
        connections?
            .iter_mut()
            .try_for_each(|server| server.query(&["LOSSLESS", "FORGET"]).map(drop))
    }

    /// The users of a deployment are in its settings, which a server no longer reads once it has
    /// left. CONFIG REWRITE saves them unless there is an `aclfile`.
    fn save_users(&self, node: &Node) -> client::Result<()> {
        let mut connection = self.access.servers.connect(node.endpoint())?;
        let reply = connection.query(&["CONFIG", "GET", "aclfile"])?;
        if field(&reply, "aclfile").is_none_or(|path| path.is_empty()) {
            return Ok(());
        }
        match connection.query(&["ACL", "SAVE"]) {
            Err(error @ client::Error::Reply(..)) => self.warn(&error.to_string()),
            result => drop(result?),
        }
        Ok(())
    }

    fn report_what_remains(&self, former_members: &[&Node]) {
        let spares = Vec::from_iter(former_members.iter().copied().filter(|node| is_spare(node)));
        if !spares.is_empty() {
            (self.report)(&format!("These servers have no data now: {}", names(&spares)));
        }
        if !former_members.is_empty() && self.deployment.kind == Kind::Replication {
            (self.report)(
                "The proxy ports are closed, and only Sentinels can replace a lost primary now.",
            );
        }
    }
}

fn is_spare(node: &Node) -> bool {
    node.reading().is_some_and(Reading::is_spare)
}
