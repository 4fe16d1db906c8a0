//! Keeps `del-node` from deleting the last copy of any keys.
//!
//! CLUSTER RESET empties a replica, and so does CLUSTER REPLICATE with another primary. A primary
//! that has keys rejects both commands.

use super::Context;
use super::session::Session;
use crate::cluster::error::{Error, Result};
use client::info::Info;
use client::wait_until;
use planner::{Node, Topology};
use std::time::Duration;
use transfer::discard::{Proof, Version};

/// How long the command waits for a replica that has begun to load its data.
const LOADING_TIMEOUT: Duration = Duration::from_secs(30);

/// A proof for each replica that loses its keys when the node with this ID is removed.
pub(super) fn prove_removable(
    cx: &mut Context<'_>,
    topology: &Topology,
    id: &str,
) -> Result<Vec<Proof>> {
    let is_emptied = |node: &&Node| {
        let Some(primary) = &node.primary else { return false };
        node.id.eq_ignore_ascii_case(id) || primary.eq_ignore_ascii_case(id)
    };
    let mut proofs = Vec::new();
    for replica in topology.nodes().filter(is_emptied) {
        let primary = replica.primary.as_deref().and_then(|id| topology.find(id));
        // The replica is read first, so that it cannot be ahead of the primary's reading.
        let own = info_after_loading(&mut cx.session, replica)?;
        let is_loading = own.as_ref().is_some_and(is_loading);
        proofs.push(match nothing_is_lost(&mut cx.session, replica, own, primary)? {
            Some(proof) => proof,
            None => confirmation(replica, is_loading, cx.options.transfer.replace)?,
        });
    }
    Ok(proofs)
}

/// `own` is the replica's INFO. `primary` is `None` if it does not answer.
fn nothing_is_lost(
    session: &mut Session,
    replica: &Node,
    own: Option<Info>,
    primary: Option<&Node>,
) -> Result<Option<Proof>> {
    let Some(own) = own else {
        // Without INFO, the only evidence is that the primary of this copy answers.
        return Ok(Proof::identical(&replica.primary.as_ref(), &primary.map(|node| &node.id)));
    };
    let keys = own.databases().map(|database| database.keys).sum();
    if let Some(proof) = Proof::empty(keys).filter(|_| own.field("loading") == Some("0")) {
        return Ok(Some(proof));
    }
    let (Some(data), Some(primary)) = (current_history(&own), primary) else { return Ok(None) };
    let info = Info(session.query_text(&primary.address(), &["INFO", "replication"])?);
    let mut copies = current_history(&info).into_iter().chain(Version::before_promotion(&info));
    Ok(copies.find_map(|copy| Proof::copied(&data, &copy)))
}

/// A primary that has just given away its last slot becomes a replica, and loads a snapshot. Until
/// that has ended, its INFO shows the new keys with the old replication ID.
fn info_after_loading(session: &mut Session, replica: &Node) -> Result<Option<Info>> {
    let mut reply = Ok(None);
    wait_until(LOADING_TIMEOUT, || {
        reply = session.optional_info(&replica.address(), "default");
        !matches!(&reply, Ok(Some(info)) if is_loading(info))
    });
    reply
}

fn is_loading(info: &Info) -> bool {
    info.field("loading") == Some("1")
}

fn current_history(info: &Info) -> Option<Version<&str, u64>> {
    let position = info.number("master_repl_offset")?;
    Some(Version { history: info.field("master_replid")?, position })
}

fn confirmation(replica: &Node, is_loading: bool, is_confirmed: bool) -> Result<Proof> {
    let (reason, remedy) = if is_loading {
        ("it is still loading them", "Run the command again when the replica has loaded its data")
    } else {
        (
            "its primary does not answer or lacks them",
            "Restore the primary, or promote a replica with CLUSTER FAILOVER FORCE",
        )
    };
    let data = format!(
        "[ERR] Replica {replica} would be emptied, but may have the only copy of its keys: {reason}"
    );
    let next_step = format!("{remedy}. To delete the keys, add --cluster-replace.");
    Proof::confirmed(is_confirmed, data, next_step)
        .map_err(|unproven| Error::Finding(unproven.to_string()))
}
