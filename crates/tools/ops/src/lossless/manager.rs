//! Changes the mode or the witnesses of each shard, waits for its replicas, and saves the result.

use crate::lossless::error::{Error, Result};
use crate::lossless::{server, witnesses};
use client::{Address, Code, Credentials};
use std::time::{Duration, Instant};
use survey::lossless::Status;
use survey::{Access, Deployment, Kind, Node, Reading, Role, Shard, name};

/// How long replicas may take to follow a change, unless [`Manager::timeout`] is set.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const TOO_FEW_WITNESSES: &str = "Lossless mode needs three Holdfast servers or Sentinels as \
    witnesses, and this deployment has fewer. Name three with --witnesses.";

/// Changes the lossless mode of one deployment.
pub struct Manager<'r> {
    /// The result of the survey. Remove from it the shards that are not to be changed.
    pub deployment: Deployment,
    /// How long the replicas may take to follow a change.
    pub timeout: Duration,
    access: Access,
    /// Receives progress lines, and warnings that start with `[WARNING]`.
    report: &'r dyn Fn(&str),
}

/// What the operator has specified for [`Manager::enable`].
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Without them, a lossless shard keeps its witnesses, and the others get the same or new ones.
    pub witnesses: Option<Vec<Address>>,
    /// What the servers send to the witnesses before they try their replication credentials.
    pub credentials: Option<Credentials>,
}

/// A shard and the witnesses that it should have; `None` turns the mode off.
struct Change<'d> {
    shard: &'d Shard,
    witnesses: Option<Vec<Address>>,
}

impl<'r> Manager<'r> {
    /// Surveys the deployment of `seed`.
    pub fn new(seed: &Address, access: &Access, report: &'r dyn Fn(&str)) -> Self {
        let deployment = survey::survey(seed, access);
        Manager { deployment, timeout: DEFAULT_TIMEOUT, access: access.clone(), report }
    }

    /// Enables lossless mode or changes the witnesses, and waits until the replicas are in sync.
    ///
    /// # Errors
    /// A server could void the guarantee, there are too few witnesses, or a step failed.
    pub fn enable(&self, settings: &Settings) -> Result<()> {
        let deployment = &self.deployment;
        self.check_undeclared()?;
        self.check_readable(|shard| deployment.lossless(shard).is_none())?;
        self.check_supported()?;
        self.check_complete()?;
        let current = |shard| Some(deployment.lossless(shard)?.witness_addresses());
        let current = |shard| current(shard).filter(|list| [3, 5].contains(&list.len()));
        let common = settings.witnesses.clone().or_else(|| deployment.serving().find_map(current));
        let common = common.or_else(|| witnesses::choose(deployment));
        let common = common.ok_or_else(|| Error::Refused(TOO_FEW_WITNESSES.into()))?;
        self.warn_of_shared_host(&common);
        if let Some(credentials) = settings.credentials.as_ref().or(self.shared_password(&common)) {
            self.set_credentials(credentials)?;
        }
        let change = |shard| {
            let kept = current(shard).filter(|_| settings.witnesses.is_none());
            Change { shard, witnesses: kept.or_else(|| Some(common.clone())) }
        };
        self.apply(&deployment.shards.iter().map(change).collect::<Vec<_>>(), true)?;
        self.check_saved(&common)
    }

    fn check_undeclared(&self) -> Result<()> {
        let why = "Servers with the deployment-* directives are always lossless, and choose their \
                   witnesses. holdfast doctor shows what they are waiting for.";
        if self.deployment.is_declared() { Err(Error::Refused(why.into())) } else { Ok(()) }
    }

    /// Fails if a server could restart as an empty primary that knows nothing of its shard.
    fn check_saved(&self, witnesses: &[Address]) -> Result<()> {
        let mut unsaved = Vec::new();
        for node in self.deployment.shards.iter().flat_map(|shard| self.configurable(shard)) {
            if server::status(&self.access.servers, node)?.is_unsaved {
                unsaved.push(node);
            }
        }
        if unsaved.is_empty() {
            return Ok(());
        }
        Err(Error::Incomplete(format!(
            "Lossless mode is running, but {} cannot save it, and would leave it on losing its \
             directory. Restart that server with --lossless yes --lossless-witnesses '{}'",
            names(unsaved),
            witnesses::text(witnesses)
        )))
    }

    /// Returns all shards to asynchronous replication.
    ///
    /// # Errors
    /// A primary or a majority of its witnesses cannot be reached.
    pub fn disable(&self) -> Result<()> {
        self.check_undeclared()?;
        self.check_readable(|_| false)?;
        let change = |shard| Change { shard, witnesses: None };
        self.apply(&self.deployment.shards.iter().map(change).collect::<Vec<_>>(), false)
    }

    /// Replaces a cluster node with another in every shard that has it as a witness. With
    /// `dry_run`, only reports the successors.
    ///
    /// # Errors
    /// No other node can be a witness, or a shard cannot be changed now.
    pub fn replace_witness(&self, node_id: &str, dry_run: bool) -> Result<()> {
        let deployment = &self.deployment;
        let has_id = |node: &&Node| node.id.as_deref().is_some_and(|id| id == node_id);
        let Some(leaving) = deployment.nodes.iter().find(has_id) else {
            let text = format!("Cannot read whether node {node_id} is a witness");
            return Err(Error::Incomplete(text));
        };
        let (mut changes, mut reported) = (Vec::new(), Vec::new());
        for shard in &deployment.shards {
            let Some(mut list) = self.configured_witnesses(shard) else { continue };
            let Some(index) = list.iter().position(|witness| leaving.is_at(witness)) else {
                continue;
            };
            if deployment.nodes[shard.primary].id == leaving.id {
                continue;
            } else if deployment.nodes[shard.primary].reading().is_some_and(Reading::is_member) {
                return Err(Error::Refused(format!(
                    "{} is a witness of a self-managing cluster. Use holdfast scale, or replace it \
                     in deployment-peers.",
                    leaving.name()
                )));
            }
            list[index] = witnesses::successor(deployment, &list, leaving).ok_or_else(|| {
                Error::Refused(format!(
                    "{} is a witness, and no other node can replace it. Name other witnesses with \
                     holdfast lossless enable --witnesses.",
                    leaving.name()
                ))
            })?;
            if !reported.contains(&list) {
                let (old, new) = (leaving.name(), name(&list[index]));
                (self.report)(&format!("Replacing the witness {old} with {new}"));
                self.warn_of_shared_host(&list);
                reported.push(list.clone());
            }
            changes.push(Change { shard, witnesses: Some(list) });
        }
        if dry_run { Ok(()) } else { self.apply(&changes, false) }
    }

    /// The witnesses that a shard has, or will have once it gets slots.
    fn configured_witnesses(&self, shard: &Shard) -> Option<Vec<Address>> {
        if self.deployment.has_keyspace(shard) {
            Some(self.deployment.lossless(shard)?.witness_addresses())
        } else {
            witnesses::parse(self.node(shard.primary).reading()?.lossless_directive()?).ok()
        }
    }

    /// Changes the shards in turn. What has been changed is saved even if a later step fails.
    fn apply(&self, changes: &[Change<'_>], must_join: bool) -> Result<()> {
        let changed = changes.iter().try_for_each(|change| self.change(change));
        let deadline = Instant::now() + self.timeout;
        let followed = changed.and_then(|()| {
            if must_join {
                (self.report)("Waiting for the replicas to be in sync");
            }
            changes.iter().try_for_each(|change| self.wait(change, deadline, must_join))
        });
        let saved = self.save(changes);
        followed.and(saved)
    }

    fn change(&self, Change { shard, witnesses }: &Change<'_>) -> Result<()> {
        let list = witnesses.as_deref().map(witnesses::text);
        let pairs: &[(&str, &[u8])] = match &list {
            Some(list) => &[("lossless-witnesses", list.as_bytes()), ("lossless", b"yes")],
            None => &[("lossless", b"no")],
        };
        let set = |node: &Node| server::set(&self.access.servers, node, pairs);
        let primary = self.node(shard.primary);
        if !self.deployment.has_keyspace(shard) {
            // No record reaches its replicas, so each server needs the directives.
            return Ok(self.configurable(shard).try_for_each(set)?);
        }
        if list.is_none() && self.deployment.lossless(shard).is_none() {
            // A replica with the directive would found a lossless shard at its promotion.
            let is_set =
                |node: &&Node| node.reading().and_then(Reading::lossless_directive).is_some();
            return Ok(self.configurable(shard).filter(is_set).try_for_each(set)?);
        }
        if primary.lossless().is_some_and(|status| is_applied(&status, witnesses.as_deref())) {
            return Ok(());
        }
        (self.report)(&match &list {
            Some(list) => format!("Setting the witnesses of shard {} to {list}", shard.name),
            None => format!("Disabling lossless mode in shard {}", shard.name),
        });
        set(primary).map_err(|error| match &error {
            client::Error::Reply(_, reply) if reply.code() == Code::WitnessAuth => {
                let advice = "Give the witnesses' credentials with --witness-pass";
                Error::Refused(format!("{error}. {advice}."))
            }
            client::Error::Reply(_, reply) if reply.code() == Code::InvalidWitness => {
                Error::Refused(format!("{error}. Name other witnesses with --witnesses."))
            }
            _ => error.into(),
        })
    }

    /// Waits until the servers of a shard know of its change. Without `must_join`, a replica that
    /// is disconnected is left to learn of it later.
    fn wait(&self, change: &Change<'_>, deadline: Instant, must_join: bool) -> Result<()> {
        let (shard, witnesses) = (change.shard, change.witnesses.as_deref());
        if !self.deployment.has_keyspace(shard) {
            return Ok(());
        }
        let replicas = self.deployment.lossless_replicas(shard);
        for node in std::iter::once(shard.primary).chain(replicas).map(|index| self.node(index)) {
            let link = node.reading().and_then(|reading| reading.link());
            if node.lossless().is_none() || (!must_join && link.is_some_and(|state| state != "up"))
            {
                continue;
            }
            let goal = if must_join { "in sync" } else { "updated" };
            server::wait_for(&self.access.servers, node, deadline, goal, |status| {
                let has_joined = status.is_in_sync && (status.is_serving || link.is_some());
                is_applied(status, witnesses) && (has_joined || !must_join)
            })?;
        }
        Ok(())
    }

    fn save(&self, changes: &[Change<'_>]) -> Result<()> {
        let servers = changes.iter().flat_map(|change| self.configurable(change.shard));
        let (mut unsaved, mut failure) = (Vec::new(), None);
        for node in servers {
            match server::save_configuration(&self.access.servers, node.endpoint()) {
                Ok(true) => {}
                Ok(false) => unsaved.push(node),
                Err(error @ client::Error::Reply(..)) => {
                    self.warn(&format!(
                        "{error}. Update lossless and lossless-witnesses in that file."
                    ));
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        if !unsaved.is_empty() {
            self.warn(&format!(
                "There is no configuration file on {}. Update the options lossless and \
                 lossless-witnesses in the command lines, in case a server loses its directory.",
                names(unsaved)
            ));
        }
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    /// The servers' password, if they rely on it for witnesses that are Sentinels. A change of that
    /// password leaves out the Sentinels, which would reject the next connection.
    fn shared_password(&self, witnesses: &[Address]) -> Option<&Credentials> {
        let deployment = &self.deployment;
        let mut known = witnesses.iter().filter_map(|witness| deployment.find(witness));
        let mut servers = deployment.shards.iter().flat_map(|shard| self.configurable(shard));
        let is_shared = known.any(|index| self.node(index).role == Role::Sentinel)
            && servers.all(|node| node.reading().is_some_and(Reading::lacks_witness_password));
        self.access
            .servers
            .credentials
            .as_ref()
            .filter(|credentials| is_shared && credentials.user.is_none())
    }

    fn set_credentials(&self, Credentials { user, password }: &Credentials) -> Result<()> {
        let pairs = [
            ("lossless-witness-user", user.as_deref().unwrap_or_default()),
            ("lossless-witness-password", password),
        ];
        for node in self.deployment.shards.iter().flat_map(|shard| self.configurable(shard)) {
            server::set(&self.access.servers, node, &pairs)?;
        }
        Ok(())
    }

    /// Refuses if a primary cannot be read, or a replica of a shard that `needs_all` its servers.
    fn check_readable(&self, needs_all: impl Fn(&Shard) -> bool) -> Result<()> {
        if self.deployment.serving().next().is_none() {
            let text = self.deployment.error().unwrap_or("No primary serves any keys.");
            return Err(Error::Refused(text.into()));
        }
        for shard in &self.deployment.shards {
            for index in shard.servers() {
                let node = self.node(index);
                let Some(error) = &node.error else { continue };
                let error = error.trim_end_matches('.');
                let problem = format!("{} cannot be read: {error}.", node.name());
                if self.deployment.has_keyspace(shard)
                    && (index == shard.primary || needs_all(shard))
                {
                    return Err(Error::Refused(format!("{problem} Restore or remove it first.")));
                }
                self.warn(&format!("{problem} Run this command again when it is back."));
            }
        }
        Ok(())
    }

    fn check_supported(&self) -> Result<()> {
        let deployment = &self.deployment;
        let found =
            deployment.shards.iter().flat_map(|shard| deployment.asynchronous_candidates(shard));
        let describe = |index| {
            let (product, version) = self.node(index).reading()?.info.product();
            Some(format!("{} ({product} {version})", self.node(index).name()))
        };
        let found: Vec<String> = found.filter_map(describe).collect();
        if found.is_empty() {
            return Ok(());
        }
        let directive = match deployment.kind {
            Kind::Cluster => "cluster-replica-no-failover yes",
            _ => "replica-priority 0",
        };
        Err(Error::Refused(format!(
            "These servers have no lossless mode, but are primaries or could be promoted: {}. \
             Replace them with this version of Holdfast. A replica may stay if it has {directive}.",
            found.join(", ")
        )))
    }

    /// Refuses to begin if Sentinels could promote a replica that the survey has not found.
    fn check_complete(&self) -> Result<()> {
        let deployment = &self.deployment;
        for node in &deployment.nodes {
            if let Some(error) = node.reading().and_then(|own| own.failure_of("SENTINEL REPLICAS"))
            {
                return Err(Error::Refused(format!("{}: {error}", node.name())));
            }
        }
        let is_monitored =
            |node: &Node| node.reading().is_some_and(|reading| reading.has_sentinels);
        let is_off = deployment.shards.iter().all(|shard| deployment.lossless(shard).is_none());
        if deployment.kind == Kind::Replication
            && is_off
            && deployment.nodes.iter().any(is_monitored)
        {
            let text = "Sentinels monitor these servers, and may know replicas that are down. Give \
                        the address of a Sentinel.";
            return Err(Error::Refused(text.into()));
        }
        Ok(())
    }

    fn warn_of_shared_host(&self, witnesses: &[Address]) {
        if let Some((host, count)) = self.deployment.witness_majority_host(witnesses) {
            self.warn(&format!(
                "{count} of the {} witnesses are on {host}. While that host is down, their shards \
                 reject reads and writes. In production, use a different host for each witness.",
                witnesses.len()
            ));
        }
    }

    fn warn(&self, text: &str) {
        (self.report)(&format!("[WARNING] {text}"));
    }

    fn node(&self, index: usize) -> &Node {
        &self.deployment.nodes[index]
    }

    /// The servers of a shard that can be reached and have a lossless mode.
    fn configurable(&self, shard: &Shard) -> impl Iterator<Item = &Node> {
        shard.servers().map(|index| self.node(index)).filter(|node| node.lossless().is_some())
    }
}

/// Whether a server has these witnesses, or without any, is asynchronous.
fn is_applied(status: &Status, wanted: Option<&[Address]>) -> bool {
    let Some(wanted) = wanted else { return !status.is_on() };
    let has_record = status.is_on() && status.term.is_some() && !status.is_changing;
    has_record && witnesses::are_same(&status.witness_addresses(), wanted)
}

fn names(nodes: Vec<&Node>) -> String {
    nodes.into_iter().map(Node::name).collect::<Vec<_>>().join(", ")
}
