//! How much of the old primary's replication stream a failover discarded.
//!
//! Only the old primary knows where its stream ended, and after a restart only if its AOF kept it.
//! A replica that had more than the promoted one gives a lower bound.

use survey::record::Record;
use survey::{Deployment, Node, Role};

/// Bytes of the replication stream that the new primary lacked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Loss {
    /// How many.
    pub bytes: u64,
    /// There may have been more. Then `bytes` is not 0.
    pub is_minimum: bool,
}

/// The loss of a `promoted` event of the node with this index; `None` if it is unknown.
pub(crate) fn of(deployment: &Deployment, promoted: usize, event: &Record) -> Option<Loss> {
    let end = (event.text("replid")?, event.number("offset")?);
    let old_primary = event.address("old-primary").and_then(|address| deployment.find(&address));
    let others = deployment.nodes.iter().enumerate().filter(|(index, _)| *index != promoted);
    let losses = others.filter_map(|(index, node)| {
        let mut loss = beyond(node, end)?;
        // The event may name the old primary by an address that no node uses any more.
        let is_demotion =
            |record: &Record| is(record, "demoted") && record.text("replid") == Some(end.0);
        let was_demoted = node.latest.as_ref()?.events.iter().flatten().any(is_demotion);
        loss.is_minimum |= Some(index) != old_primary && !was_demoted;
        Some(loss)
    });
    let loss = losses.max_by_key(|loss| (loss.bytes, !loss.is_minimum))?;
    (loss.bytes > 0 || !loss.is_minimum).then_some(loss)
}

/// What a node had beyond a replication ID and offset.
fn beyond(node: &Node, (replid, offset): (&str, u64)) -> Option<Loss> {
    let reading = node.latest.as_deref()?;
    let newest_first = reading.events.as_deref()?;
    let excess = |event: &Record| {
        event.number("offset").filter(|_| event.text("replid") == Some(replid))?.checked_sub(offset)
    };
    let index = newest_first.iter().position(|event| excess(event).is_some())?;
    let (last, next) = (&newest_first[index], newest_first[..index].last());
    let mut bytes = newest_first.iter().filter_map(excess).max()?;
    let has_restarted =
        newest_first.iter().any(|record| is(record, "started") && excess(record).is_some());
    let mut is_minimum = has_restarted && reading.info.field("aof_enabled") != Some("1");
    match next {
        // It restarted as a primary, and may have accepted writes under a new replication ID.
        Some(next) if is(last, "started") && is(next, "demoted") => {
            let offset = |event: &Record| event.number("offset").unwrap_or(0);
            bytes = bytes.saturating_add(offset(next).saturating_sub(offset(last)));
        }
        Some(next) => is_minimum |= is(last, "started") && is(next, "started"),
        None => is_minimum |= is(last, "started") && node.role == Role::Primary,
    }
    Some(Loss { bytes, is_minimum })
}

fn is(event: &Record, kind: &str) -> bool {
    event.text("event") == Some(kind)
}

#[cfg(test)]
mod tests {
    use crate::doctor::fixtures::Fixture;

    /// The loss of a promotion at offset 500, given one node's events, oldest first.
    fn loss(node: &str, info: &str, events: &[&str]) -> Option<(u64, bool)> {
        let fixture = Fixture::default().server("b:1", None).server("a:1", Some("b:1"));
        let fixture = fixture.server("c:1", Some("b:1")).info(node, info);
        let fixture = fixture.event("b:1", "event=promoted old-primary=a:1 replid=r offset=500");
        let fixture =
            events.iter().rev().fold(fixture, |fixture, event| fixture.event(node, event));
        let loss = crate::doctor::failovers(&fixture.assemble("b:1"))[0].discarded?;
        Some((loss.bytes, loss.is_minimum))
    }

    #[test]
    fn only_the_old_primary_knows_the_exact_loss() {
        assert_eq!(loss("a:1", "", &["event=demoted replid=r offset=740"]), Some((240, false)));
        assert_eq!(loss("a:1", "", &["event=demoted replid=r offset=500"]), Some((0, false)));
        assert_eq!(loss("a:1", "", &["event=demoted replid=other offset=740"]), None);
        assert_eq!(loss("c:1", "", &["event=demoted replid=r offset=500"]), Some((0, false)));
        assert_eq!(loss("c:1", "", &["event=full-resync replid=r offset=500"]), None);
        assert_eq!(loss("c:1", "", &["event=full-resync replid=r offset=510"]), Some((10, true)));
    }

    #[test]
    fn after_a_restart_it_knows_only_what_its_aof_kept() {
        let [short, equal, long] =
            [100, 500, 600].map(|offset| format!("event=started replid=r offset={offset}"));
        assert_eq!(loss("a:1", "aof_enabled:1", &[&short]), None);
        assert_eq!(loss("a:1", "aof_enabled:1", &[&equal]), Some((0, false)));
        assert_eq!(loss("a:1", "aof_enabled:0", &[&equal]), None);
        let resync = "event=full-resync replid=r offset=600";
        assert_eq!(loss("a:1", "aof_enabled:0", &[&long, resync]), Some((100, true)));
    }

    #[test]
    fn writes_to_an_old_primary_that_restarted_as_a_primary_count() {
        let events = ["event=started replid=r offset=500", "event=demoted replid=new offset=900"];
        assert_eq!(loss("a:1", "aof_enabled:1", &events), Some((400, false)));
        // It is still a primary: without a port, it has no address to replicate from.
        assert_eq!(loss("a:1", "aof_enabled:1\nmaster_port:", &events[..1]), None);
    }
}
