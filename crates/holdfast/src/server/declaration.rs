//! Compares the directives with the files of a deployment's member, before the server changes any,
//! and restores the directives that only those files have.

use config::Config;
use lossless::{Record, State, StateFile};
use node::{DataFile, Stamp};
use std::fs;
use std::time::UNIX_EPOCH;

/// A change of the directives that the deployment cannot carry out.
#[derive(Debug, thiserror::Error)]
pub(super) enum Conflict {
    #[error(
        "The files in 'dir' are those of a member of the deployment '{0}'. Nothing was changed. \
         Set deployment-name to that, or use an empty directory. To rename the deployment, send \
         CONFIG SET deployment-name to the running server. To take a server out of its deployment, \
         send it LOSSLESS FORGET before you change its directives."
    )]
    Name(String),
    #[error(
        "The files in 'dir' are those of a member of the replica set '{0}', which cannot become a \
         cluster in place. Nothing was changed. Remove 'cluster-enabled yes' and \
         'deployment-shards'. To move the keys into a cluster, start that in empty directories, \
         and use holdfast backup or holdfast mirror."
    )]
    ToCluster(String),
    #[error(
        "The files in 'dir' are those of a node of the cluster '{0}', which cannot become a \
         replica set in place. Nothing was changed. Set 'cluster-enabled yes' again. To move the \
         keys into a replica set, start that in empty directories, and use holdfast backup or \
         holdfast mirror."
    )]
    ToReplicaSet(String),
    #[error(
        "The state file of lossless mode has the invalid directive '{0}'. Nothing was changed. Add \
         the deployment-* directives of the other servers to this server's configuration."
    )]
    Remembered(String),
    #[error(
        "This server has {0}, but lossless mode now exists only in a deployment. Nothing was \
         changed. Give all servers and witnesses the same 'deployment-name' and \
         'deployment-peers', and in a cluster its present 'deployment-shards' and \
         'deployment-replicas': they then keep their data. A Sentinel can no longer be a witness. \
         See 'Lossless mode without a deployment' in the upgrade guide."
    )]
    NoDeployment(&'static str),
}

/// The state file in the working directory. The node reads it too, and exits with the cause if it
/// cannot.
fn read_state(config: &Config) -> Option<State> {
    State::parse(fs::read(StateFile::file_name(config.main_port())).ok()?).ok()
}

/// Gives a member the directives that it got from CONFIG SET, unless its configuration has any.
/// That configuration may be a command line or a read-only file. Returns whether it has done so.
pub(super) fn resume(config: &mut Config) -> Result<bool, Conflict> {
    if config.is_declared() {
        return Ok(false);
    }
    let membership = read_state(config).and_then(|state| state.membership);
    let Some(membership) = membership.filter(|member| !member.directives.is_empty()) else {
        return Ok(false);
    };
    config.deployment.name = membership.name;
    config.deployment.is_remembered = true;
    for line in membership.directives {
        config.apply_remembered(&line).map_err(|_| Conflict::Remembered(line))?;
    }
    Ok(true)
}

pub(super) fn resumption_warning(config: &Config) -> String {
    format!(
        "This server is a member of the deployment '{}', but its configuration lacks the \
         deployment-* directives. Using those that CONFIG SET has given it. Add them to the \
         configuration, or the server leaves the deployment if it loses its directory",
        config.deployment.name
    )
}

/// Checks that the server may use the state file in the working directory.
pub(super) fn check(config: &Config) -> Result<(), Conflict> {
    let state = read_state(config).unwrap_or_default();
    let Some(membership) = &state.membership else { return check_asynchronous(config, &state) };
    let name = membership.name.clone();
    let has_nodes_file = stamp(&config.cluster.config_file).is_some_and(|file| file.len > 0);
    // A record names a cluster node by its ID in nodes.conf, and not by this one.
    let is_in_replica_set = state.record.is_some_and(|record| record.names(&membership.node));
    let was_cluster = membership.balanced_for > 0 || has_nodes_file && !is_in_replica_set;
    if name != config.deployment.name {
        Err(Conflict::Name(name))
    } else if config.cluster.enabled && !was_cluster {
        Err(Conflict::ToCluster(name))
    } else if !config.cluster.enabled && was_cluster {
        Err(Conflict::ToReplicaSet(name))
    } else {
        Ok(())
    }
}

/// The part of [`check`] that a server without the `deployment-*` directives needs before it claims
/// its data files. The claim may bring a state file from another port, so `check` repeats it.
pub(super) fn check_mode(config: &Config) -> Result<(), Conflict> {
    if config.is_declared() { Ok(()) } else { check(config) }
}

/// Checks that a server without the `deployment-*` directives may replicate asynchronously. It may
/// not if it could have acknowledged writes that other copies lack, or serve outdated ones.
fn check_asynchronous(config: &Config, state: &State) -> Result<(), Conflict> {
    let is_listed = |record: &Record| state.copy.is_some_and(|copy| record.lists(copy.id));
    let is_outside_replica =
        !config.replicaof.is_empty() && !state.record.as_ref().is_some_and(is_listed);
    if config.is_declared() || is_outside_replica {
        Ok(())
    } else if state.record.is_some() {
        Err(Conflict::NoDeployment("the files of a lossless shard"))
    } else if config.lossless.on {
        Err(Conflict::NoDeployment("'lossless yes'"))
    } else {
        Ok(())
    }
}

/// The data file to load, if `appendonly` has changed and names an outdated one.
pub(super) fn startup_file(config: &Config) -> Option<DataFile> {
    if !config.is_declared() {
        return None;
    }
    // The node reads the record too, and logs why if it cannot.
    let record = fs::read(node::restart_record_name(config.main_port())).ok()?;
    node::newer_data_file(&record, config, stamp)
}

fn stamp(path: &str) -> Option<Stamp> {
    let metadata = fs::metadata(path).ok()?;
    let modified = metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(Stamp { len: metadata.len(), modified_ns: modified.as_nanos() as u64 })
}
