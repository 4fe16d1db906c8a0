//! Checks a data directory before startup: leftover nodes, and the deployment that it holds.

use std::fs;
use std::path::{Path, PathBuf};

/// The configuration file of a server in a Sentinel deployment.
pub(super) const SERVER: &str = "server.conf";

/// An empty file, which says that the servers in its directory get the `deployment-*` directives.
const SELF_MANAGING: &str = "self-managing";

/// The nodes' directories, sorted by the port that names them.
fn node_dirs(dir: &Path) -> Vec<(u16, PathBuf)> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let mut found: Vec<(u16, PathBuf)> = entries
        .flatten()
        .filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path())))
        .collect();
    found.sort();
    found
}

/// Whether a release up to 0.4.0 has left a server in lossless mode, without a deployment.
fn has_undeclared_shard(dir: &Path) -> bool {
    let states = node_dirs(dir).into_iter().filter_map(|(port, directory)| {
        fs::read_to_string(directory.join(format!("lossless-{port}.conf"))).ok()
    });
    let states = states.collect::<Vec<_>>().join("\n");
    let has_line = |keyword| states.lines().any(|line| line.starts_with(keyword));
    has_line("record ") && !has_line("deployment ")
}

/// What the options of `up` ask for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Management {
    /// No `deployment-*` directives.
    Manual,
    /// These directives, unless the directory has servers without them.
    IfNew,
    /// Whatever the directory has.
    AsBefore,
    /// These directives, also for existing servers.
    Deployment,
}

/// Returns whether the servers in the directory get the `deployment-*` directives, and records that
/// in the directory.
pub(super) fn choose_management(dir: &Path, wanted: Management) -> Result<bool, String> {
    let marker = dir.join(SELF_MANAGING);
    let has_files = |(_, directory): &(u16, PathBuf)| {
        ["nodes.conf", "dump.rdb", "appendonlydir"].iter().any(|name| directory.join(name).exists())
    };
    let is_deployment = marker.exists()
        || has_undeclared_shard(dir)
        || wanted == Management::Deployment
        || wanted == Management::IfNew && !node_dirs(dir).iter().any(has_files);
    if is_deployment && wanted == Management::Manual {
        let dir = dir.display();
        return Err(format!(
            "{dir} holds a self-managing cluster. Omit --manual, or choose another --dir"
        ));
    }
    if is_deployment && !marker.exists() {
        let written = fs::File::create(&marker).and_then(|_| fs::File::open(dir)?.sync_all());
        written.map_err(|error| format!("{}: {error}", marker.display()))?;
    }
    Ok(is_deployment)
}

/// Gives a server the witness file that a Sentinel of a release up to 0.4.0 has left. The server
/// thereby becomes that witness, and its shard finds it at the new address.
pub(super) fn move_witness(dir: &Path, sentinel: u16, server: u16) -> Result<(), String> {
    let [from, to] = [sentinel, server].map(|port| dir.join(format!("{port}/witness-{port}.conf")));
    if !from.exists() || to.exists() {
        return Ok(());
    }
    fs::rename(&from, &to).map_err(|error| format!("cannot move {}: {error}", from.display()))
}

/// Fails if nodes of a killed `up` are still running in the directory.
pub(super) fn check_left_over(dir: &Path) -> Result<(), String> {
    let dirs: Vec<PathBuf> = node_dirs(dir)
        .into_iter()
        .filter_map(|(_, directory)| directory.canonicalize().ok())
        .collect();
    let mut pids: Vec<u32> = processes().filter(|pid| works_in(*pid, &dirs)).collect();
    if pids.is_empty() {
        return Ok(());
    }
    pids.sort_unstable();
    let pids: Vec<String> = pids.iter().map(u32::to_string).collect();
    Err(format!(
        "nodes of an earlier 'holdfast up' still run in {}: pids {}. They are still serving; to \
         restart, stop them first: kill {}",
        dir.display(),
        pids.join(", "),
        pids.join(" ")
    ))
}

fn processes() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Whether a process is a server whose working directory is one of `dirs`. It may exit during
/// the check.
fn works_in(pid: u32, dirs: &[PathBuf]) -> bool {
    let Ok(home) = fs::read_link(format!("/proc/{pid}/cwd")) else { return false };
    let words = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    // `up` passes this argument to every node. One with a secret among its arguments has a title.
    let is_node = words.split(|byte| *byte == 0).any(|word| word == b"node.log")
        || words.starts_with(b"redis-server ");
    is_node && dirs.contains(&home)
}

/// Fails if the size or port differs from that of the cluster in the directory.
pub(super) fn check_shape(dir: &Path, port: u16, primaries: u16, count: u16) -> Result<(), String> {
    let held: Vec<(u16, ClusterSize)> = node_dirs(dir)
        .into_iter()
        .filter_map(|(port, directory)| {
            let text = fs::read_to_string(directory.join("nodes.conf")).ok()?;
            ClusterSize::read(&text).map(|shape| (port, shape))
        })
        .collect();
    let Some((first, shape)) = held.first() else { return Ok(()) };
    let wanted = ClusterSize { primaries: primaries.into(), nodes: count.into() };
    if *first == port && *shape == wanted {
        return Ok(());
    }
    let replicas = shape.nodes.saturating_sub(shape.primaries) / shape.primaries.max(1);
    Err(format!(
        "{} holds a cluster of {} primaries with {replicas} replicas each from port {first} on. \
         Start it with --primaries {} --replicas {replicas} --port {first}, or choose another \
         --dir",
        dir.display(),
        shape.primaries,
        shape.primaries
    ))
}

/// Fails if the port differs from that of the Sentinel deployment in the directory, or if it holds
/// other data, which a replica would discard.
pub(super) fn check_group(dir: &Path, port: u16, count: u16) -> Result<(), String> {
    let is_served = |directory: &Path| directory.join(SERVER).exists();
    let held = node_dirs(dir).into_iter().find(|(_, directory)| is_served(directory));
    if let Some((first, _)) = held.filter(|(first, _)| *first != port) {
        return Err(format!(
            "{} holds a primary with replicas from port {first} on. Start them with --port \
             {first}, or choose another --dir",
            dir.display()
        ));
    }
    let new = (port..port + count).map(|port| dir.join(port.to_string()));
    let data = new
        .filter(|directory| !is_served(directory))
        .flat_map(|directory| ["dump.rdb", "appendonlydir"].map(|name| directory.join(name)));
    match data.into_iter().find(|path| path.exists()) {
        Some(path) => Err(format!(
            "{} exists without a {SERVER}: its data would be discarded. Choose another \
             --dir",
            path.display()
        )),
        None => Ok(()),
    }
}

/// Fails if the directory holds another topology, or a replica set on other ports.
pub(super) fn check_replica_set(dir: &Path, port: u16) -> Result<(), String> {
    let (all, shown) = (node_dirs(dir), dir.display());
    let is_other = |dir: &Path| [SERVER, "nodes.conf"].iter().any(|name| dir.join(name).exists());
    if all.iter().any(|(_, directory)| is_other(directory)) {
        return Err(format!("{shown} holds another kind of deployment; choose another --dir"));
    }
    match all.first().filter(|(first, _)| *first != port) {
        Some((first, _)) => Err(format!(
            "{shown} holds a replica set from port {first} on. Start it with --port {first}, or \
             choose another --dir"
        )),
        None => Ok(()),
    }
}

/// Refuses a directory whose servers have saved a password, as they do at a failover.
pub(super) fn check_no_password(dir: &Path) -> Result<(), String> {
    let sets_password = |line: &str| {
        let words = wire::words::split(line.as_bytes()).unwrap_or_default();
        matches!(&words[..], [name, value] if name == b"requirepass" && !value.is_empty())
    };
    let has_password =
        |file: &PathBuf| fs::read_to_string(file).is_ok_and(|text| text.lines().any(sets_password));
    match node_dirs(dir).iter().map(|(_, directory)| directory.join(SERVER)).find(has_password) {
        Some(file) => {
            Err(format!("{} sets a password; give it with -a or --askpass", file.display()))
        }
        None => Ok(()),
    }
}

/// How large a cluster is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ClusterSize {
    primaries: usize,
    nodes: usize,
}

impl ClusterSize {
    /// Parses nodes.conf, counting nodes with slots as primaries. `None` if no cluster exists yet.
    fn read(text: &str) -> Option<ClusterSize> {
        let lines = || text.lines().map(|line| line.split(' ').collect::<Vec<_>>());
        let nodes = lines().filter(|words| words.len() >= 8).count();
        let primaries = lines().filter(|words| words.len() > 8 && words[0] != "vars").count();
        (nodes > 1 && primaries > 0).then_some(ClusterSize { primaries, nodes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topology_is_read_from_the_saved_state_of_a_node() {
        let text = "a 127.0.0.1:1@2 myself,master - 0 0 1 connected 0-8191\n\
                    b 127.0.0.1:2@3 master - 0 0 2 connected 8192-16383\n\
                    c 127.0.0.1:3@4 slave a 0 0 1 connected\n\
                    vars currentEpoch 6 lastVoteEpoch 0\n";
        assert_eq!(ClusterSize::read(text), Some(ClusterSize { primaries: 2, nodes: 3 }));
        let alone = "a :0@0 myself,master - 0 0 0 connected\nvars currentEpoch 0 lastVoteEpoch 0\n";
        assert_eq!(ClusterSize::read(alone), None);
    }
}
