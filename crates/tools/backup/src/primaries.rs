//! The primaries that hold all data of a deployment at one moment.

use super::{Deployment as Options, Error, Result};
use client::{Address, Connector, Endpoint};
use planner::Slots;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use survey::{Access, Deployment, Kind, Reading, Shard, Surveyor};
use transfer::target::Target;

/// Long enough for every node to answer or to time out.
pub(super) const SURVEY_WAIT: Duration = Duration::from_secs(10);

/// A deployment that has been named on the command line.
pub(super) struct Seed {
    surveyor: Mutex<Surveyor>,
    master: Option<String>,
    /// `master` may be meant for another deployment.
    shares_master: bool,
    pub(super) access: Access,
}

pub(super) struct Primaries {
    /// See [`Manifest::source`](super::manifest::Manifest::source).
    pub(super) name: String,
    pub(super) is_cluster: bool,
    pub(super) all: Vec<Primary>,
    /// The survey that has found them.
    pub(super) deployment: Deployment,
}

pub(super) struct Primary {
    /// For messages. Connect to `endpoint`.
    pub(super) address: Address,
    /// Pinned to the process that `reading` describes.
    pub(super) endpoint: Endpoint,
    pub(super) slots: Slots,
    pub(super) reading: Arc<Reading>,
}

impl Seed {
    pub(super) fn new(options: &Options) -> Result<Self> {
        let (address, access) =
            options.target.resolve().map_err(|error| Error::Server(error.to_string()))?;
        Ok(Seed::at(address, access, options.master.clone(), false))
    }

    pub(super) fn at(
        address: Address,
        access: Access,
        master: Option<String>,
        shares_master: bool,
    ) -> Self {
        let surveyor = Mutex::new(Surveyor::new(address, access.clone()));
        Seed { surveyor, master, shares_master, access }
    }

    pub(super) fn survey(&self, wait: Duration) -> Result<Deployment> {
        let mut deployment =
            self.surveyor.lock().unwrap_or_else(PoisonError::into_inner).survey(wait);
        if let Some(error) = deployment.error() {
            return Err(Error::Server(format!("{}: {error}", deployment.nodes[0].name())));
        }
        let is_meant = !self.shares_master || deployment.kind == Kind::Sentinel;
        deployment
            .select(self.master.as_deref().filter(|_| is_meant), true)
            .map_err(Error::Refused)?;
        Ok(deployment)
    }

    /// Fails unless every key is on exactly one primary that serves it.
    pub(super) fn primaries(&self) -> Result<Primaries> {
        let deployment = self.survey(SURVEY_WAIT)?;
        let is_cluster = deployment.kind == Kind::Cluster;
        let all = deployment.serving().map(|shard| Primary::of(&deployment, shard));
        let all: Vec<Primary> = all.collect::<Result<_>>()?;
        if !deployment.open_slots.is_empty() {
            return Err(Error::refused(
                "slots are being migrated key by key. Wait, or run holdfast cluster fix",
            ));
        }
        if all.iter().map(|primary| primary.slots.len()).sum::<usize>() != wire::slot::SLOTS {
            return Err(Error::refused(if is_cluster {
                "some slots have no primary. See holdfast doctor"
            } else {
                "there is not exactly one primary. See holdfast doctor"
            }));
        }
        Ok(Primaries { name: name(&deployment, &all[0]), is_cluster, all, deployment })
    }
}

fn name(deployment: &Deployment, primary: &Primary) -> String {
    match deployment.kind {
        Kind::Sentinel => deployment.shards[0].name.clone(),
        _ => primary.reading.info.field("deployment_name").unwrap_or_default().into(),
    }
}

impl Primary {
    fn of(deployment: &Deployment, shard: &Shard) -> Result<Self> {
        let node = &deployment.nodes[shard.primary];
        let failed = |why: &str| Error::Server(format!("{}: {why}", node.name()));
        let Some(reading) = node.latest.clone().filter(|_| deployment.is_served(shard)) else {
            let why = node.error.as_deref().unwrap_or("it is not serving. See holdfast doctor");
            return Err(failed(why));
        };
        // Its open slots or its state would be unknown.
        if let Some(error) = reading.cluster_error() {
            return Err(failed(&error));
        }
        let is_cluster = deployment.kind == Kind::Cluster;
        let slots = if is_cluster { shard.slots.clone() } else { Slots::all() };
        Ok(Primary { address: node.address.clone(), endpoint: node.endpoint(), slots, reading })
    }

    /// Whether it has a `maxmemory` and an eviction policy.
    pub(super) fn may_evict(&self) -> bool {
        let info = &self.reading.info;
        crate::memory::limit(info).is_some() && info.field("maxmemory_policy") != Some("noeviction")
    }

    pub(super) fn is_standby(&self) -> bool {
        self.reading.info.field("standby").is_some()
    }
}

impl Primaries {
    /// Connects to all for a `restore` or `mirror`. `replays`: commands of the log will be sent.
    pub(super) fn open(
        &self,
        job: &'static str,
        connector: &Connector,
        replays: bool,
    ) -> Result<Target> {
        let shards = self.all.iter().map(|primary| (primary.endpoint.clone(), &primary.slots));
        let mut target = Target::open(job, shards, connector).map_err(Error::Server)?;
        if replays {
            target.begin_replay().map_err(Error::Server)?;
        }
        Ok(target)
    }

    /// Whether both have one primary in common, at whatever address.
    pub(super) fn overlaps(&self, other: &Primaries) -> bool {
        let id = |primary: &Primary| primary.reading.info.field("run_id").map(String::from);
        self.all.iter().any(|own| other.all.iter().any(|peer| id(peer) == id(own)))
    }

    /// Whether both have the same processes as primaries, with the same slots.
    pub(super) fn is_same(&self, other: &Primaries) -> bool {
        let state = |primary: &Primary| {
            (primary.slots.clone(), primary.reading.info.field("run_id").map(String::from))
        };
        self.all.iter().map(state).eq(other.all.iter().map(state))
    }

    pub(super) fn libraries(&self) -> u64 {
        let counts = self
            .all
            .iter()
            .filter_map(|primary| primary.reading.info.number("number_of_libraries"));
        counts.max().unwrap_or(0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys() + self.libraries() == 0
    }

    pub(super) fn keys(&self) -> u64 {
        self.all.iter().flat_map(|primary| primary.reading.info.databases()).map(|db| db.keys).sum()
    }

    /// Whether no slot has had another owner between this survey and a later one. Of a move and its
    /// reverse, at least one raises the cluster's epoch.
    pub(super) fn is_unchanged(&self, later: &Primaries) -> bool {
        let state = |primaries: &Primaries| {
            let epoch = |primary: &Primary| primary.reading.info.number("cluster_my_epoch");
            let states =
                primaries.all.iter().map(|primary| (primary.slots.clone(), epoch(primary)));
            states.collect::<Vec<_>>()
        };
        state(self) == state(later)
    }
}
