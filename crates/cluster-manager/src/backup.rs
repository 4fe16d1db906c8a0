//! `backup`: saves an RDB snapshot of every primary, and the slot ownership, in a directory.

use super::arguments::address;
use super::{Context, SETTLE_TIMEOUT, inspect};
use crate::error::{Error, Result};
use admin::json;
use admin::{Node, text};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;
use tool_client::reason;
use tool_client::snapshot;

/// How long a node may be silent while it makes its snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// Backs the cluster up into a directory.
pub(super) fn run(cx: &mut Context<'_>, [seed, dir]: [&str; 2]) -> Result<bool> {
    let topology = cx.session.settled_topology(&address(seed)?, SETTLE_TIMEOUT / 4)?;
    inspect::show_unreachable(cx, &topology);
    let problems = inspect::examine(cx, &topology, false);
    let dir = Path::new(dir);
    fs::create_dir_all(dir).map_err(|error| named(dir, &error))?;
    for node in topology.primaries() {
        cx.console.line(format!(">>> Node {} -> Saving RDB...", text(&node.address())));
        if cx.options.output.dry_run {
            continue;
        }
        let name = format!("redis-node-{}-{}-{}.rdb", node.host, node.port, node.id);
        let bytes = save(cx, node, &dir.join(&name))?;
        cx.console.line(format!("    {bytes} bytes in {name}"));
    }
    if cx.options.output.dry_run {
        return Ok(true);
    }
    let path = dir.join("nodes.json");
    cx.console.line(format!("Saving cluster configuration to: {}", path.display()));
    let nodes = json::backup(&topology, problems.len());
    fs::write(&path, nodes).map_err(|error| named(&path, &error))?;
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

fn named(path: &Path, error: &io::Error) -> Error {
    Error::Finding(format!("[ERR] {}: {error}", path.display()))
}

/// Downloads a snapshot as a replica would. Returns its size in bytes.
fn save(cx: &Context<'_>, node: &Node, path: &Path) -> Result<u64> {
    let mut link = cx.session.connect(&node.address())?;
    // Spares the primary from buffering a replication stream. Older servers lack this option.
    let _ = link.call(&[b"REPLCONF", b"rdb-only", b"1"]);
    let at = |error: io::Error| {
        Error::Finding(format!("[ERR] {}: {}", text(&node.address()), reason(&error)))
    };
    link.set_timeout(SNAPSHOT_TIMEOUT).map_err(at)?;
    let fresh = path.with_extension("rdb.part");
    let mut file = File::create(&fresh).map_err(|error| named(&fresh, &error))?;
    let size = snapshot::request(&mut link).map_err(at)?;
    let bytes = snapshot::receive(&mut link, &size, &mut file).map_err(at)?;
    file.sync_all().and_then(|()| fs::rename(&fresh, path)).map_err(|error| named(path, &error))?;
    Ok(bytes)
}
