//! `backup`: saves an RDB snapshot of every primary, and the slot ownership, in a directory.

use super::arguments::address;
use super::{Context, inspect};
use crate::cluster::error::{Error, Result};
use client::reason;
use client::snapshot;
use planner::json;
use planner::{Node, Slots, Topology};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use transfer::discard::Proof;
use wire::slot::SLOTS;

/// The start of a snapshot's file name.
const PREFIX: &str = "redis-node-";
/// How long a node may be silent while it makes its snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// Backs the cluster up into a directory.
pub(super) fn run(cx: &mut Context<'_>, [seed, dir]: [&str; 2]) -> Result<bool> {
    let seed = address(seed)?;
    let topology = inspect::load(cx, &seed)?;
    let problems = inspect::examine(cx, &topology, false);
    let dir = Path::new(dir);
    fs::create_dir_all(dir).map_err(|error| named(dir, &error))?;
    let (earlier, proof) = earlier_snapshots(dir, &topology)?;
    let mut staged = Staged(Vec::new());
    for node in topology.primaries() {
        cx.console.line(format!(">>> Node {node} -> Saving RDB..."));
        if cx.options.output.dry_run {
            continue;
        }
        let name = format!("{PREFIX}{}-{}-{}.rdb", node.host, node.port, node.id);
        let bytes = staged.write(dir.join(&name), |file| save(cx, node, file))?;
        cx.console.line(format!("    {bytes} bytes in {name}"));
    }
    if cx.options.output.dry_run {
        return Ok(true);
    }
    check_unchanged(&topology, &cx.session.topology(&seed)?)?;
    let path = dir.join("nodes.json");
    cx.console.line(format!("Saving cluster configuration to: {}", path.display()));
    let nodes = json::backup(&topology, problems.len());
    let write =
        |file: &mut File| file.write_all(nodes.as_bytes()).map_err(|error| named(&path, &error));
    staged.write(path.clone(), write)?;
    staged.replace(&path, &earlier, &proof).map_err(|error| named(dir, &error))?;
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(|error| named(dir, &error))?;
    if topology.covered().len() < SLOTS && !topology.unreachable_nodes.is_empty() {
        return Err(Error::Finding(format!(
            "[ERR] The backup in {} lacks slots {}, whose primary does not answer.",
            dir.display(),
            Slots::all().without(&topology.covered()).plain()
        )));
    }
    if !problems.is_empty() {
        cx.console.line(
            "*** Cluster seems to have some problems, please be aware of it if you're going to \
             restore this backup.",
        );
    }
    cx.console.line(format!("[OK] Backup created into: {}", dir.display()));
    cx.result(|| json::topology(&topology, &problems));
    Ok(true)
}

/// Fails if a key may have moved from a later snapshot's node to an earlier one's.
fn check_unchanged(before: &Topology, after: &Topology) -> Result<()> {
    let is_same = |node: &Node| after.find(&node.id).is_some_and(|now| now.slots == node.slots);
    match before.primaries().find(|node| !is_same(node)) {
        Some(node) => Err(Error::Finding(format!(
            "[ERR] Node {node} has other slots now, or no longer answers. No backup was made. Run \
             the command again."
        ))),
        None => Ok(()),
    }
}

/// The snapshots in `dir`, which the new backup replaces. The command asks for that only of a
/// backup of the same cluster, and only in exchange for a complete one.
fn earlier_snapshots(dir: &Path, topology: &Topology) -> Result<(Vec<PathBuf>, Proof)> {
    let (mut paths, mut objection) = (Vec::new(), None);
    for entry in fs::read_dir(dir).map_err(|error| named(dir, &error))? {
        let path = entry.map_err(|error| named(dir, &error))?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_prefix(PREFIX));
        let Some((_, id)) = name.and_then(|name| name.strip_suffix(".rdb")?.rsplit_once('-'))
        else {
            continue;
        };
        let mut members = topology.nodes().chain(&topology.unreachable_nodes);
        let why = if !members.any(|node| node.id == id) {
            "is the snapshot of a node that is not in this cluster"
        } else if topology.covered().len() < SLOTS {
            "would be replaced by a backup that lacks some slots"
        } else {
            paths.push(path);
            continue;
        };
        objection = Some(format!("[ERR] {} {why}", path.display()));
    }
    let is_requested = objection.is_none();
    let proof =
        Proof::confirmed(is_requested, objection.unwrap_or_default(), "Use an empty directory.");
    Ok((paths, proof.map_err(|unproven| Error::Finding(unproven.to_string()))?))
}

/// The final paths of files that have been written under temporary names, so that a failure leaves
/// an earlier backup as it was.
struct Staged(Vec<PathBuf>);

impl Staged {
    fn write<T>(&mut self, path: PathBuf, fill: impl FnOnce(&mut File) -> Result<T>) -> Result<T> {
        let part = path.with_added_extension("part");
        // The file has all the data of a shard, so other users get no access.
        let file = File::options().write(true).create(true).truncate(true).mode(0o660).open(&part);
        let mut file = file.map_err(|error| named(&part, &error))?;
        self.0.push(path);
        let result = fill(&mut file)?;
        file.sync_all().map(|()| result).map_err(|error| named(&part, &error))
    }

    /// Puts the files in the place of the `earlier` snapshots. `index` was written last, and is
    /// missing meanwhile, so that a mixture never looks like a backup.
    fn replace(mut self, index: &Path, earlier: &[PathBuf], _proof: &Proof) -> io::Result<()> {
        let paths = std::mem::take(&mut self.0);
        let rename = |path: &Path| fs::rename(path.with_added_extension("part"), path);
        if index.try_exists()? {
            fs::remove_file(index)?;
        }
        // At no time does the directory lack a shard's snapshot.
        paths.iter().filter(|path| *path != index).try_for_each(|path| rename(path))?;
        earlier.iter().filter(|path| !paths.contains(path)).try_for_each(fs::remove_file)?;
        rename(index)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        for path in &self.0 {
            // The error that has ended the backup is the one to report.
            let _ = fs::remove_file(path.with_added_extension("part"));
        }
    }
}

fn named(path: &Path, error: &io::Error) -> Error {
    Error::Finding(format!("[ERR] {}: {error}", path.display()))
}

/// Downloads a snapshot as a replica would. Returns its size in bytes.
fn save(cx: &Context<'_>, node: &Node, file: &mut File) -> Result<u64> {
    let mut link = cx.session.connect(&node.address())?;
    // Spares the primary from buffering a replication stream. Older servers lack this option.
    link.request(&["REPLCONF", "rdb-only", "1"])?;
    let at = |error: io::Error| Error::Finding(format!("[ERR] {node}: {}", reason(&error)));
    link.set_timeout(SNAPSHOT_TIMEOUT).map_err(at)?;
    let size = snapshot::request(&mut link).map_err(at)?;
    snapshot::receive(&mut link, &size, file).map_err(at)
}
