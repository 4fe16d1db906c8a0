//! Invariant: a primary accepts writes once the faults have been stable for long enough and a
//! majority of Sentinels can reach a good replica.

use crate::deployment::{Health, Outcome};
use crate::sentinels::bounds;
use crate::sentinels::deployment::Deployment;
use crate::sentinels::faults::Faults;
use machine::Span;

/// A client that finds no primary notices so within this time, and one that does has written.
const WRITE_TIMEOUT: Span = Span::secs(5);

/// The time since which a failover has been possible.
#[derive(Default)]
pub(in crate::sentinels) struct Availability {
    since: Option<u64>,
}

impl Availability {
    /// A fault has begun or ended.
    pub(in crate::sentinels) fn changed(&mut self, site: &Deployment, faults: &Faults) {
        let can = faults.are_plain() && can_be_served(site, faults) && is_permitted(site, faults);
        self.since = can.then(|| site.world.time());
    }

    /// Checks for a recent write if the time limit has passed. Call before the faults change.
    pub(in crate::sentinels) fn check(&self, site: &Deployment) -> Outcome<()> {
        let now = site.world.time();
        let bound = bounds::availability(&site.shape);
        if self.since.is_none_or(|since| now < since + bound.0) {
            return Ok(());
        }
        let journal = site.journal.borrow();
        let mut recent =
            journal.acks.iter().rev().take_while(|ack| ack.at + WRITE_TIMEOUT.0 >= now);
        if recent.any(|ack| ack.client == 0) {
            return Ok(());
        }
        Err(format!(
            "a majority of Sentinels and a good replica have reached each other for {} ms, and no \
             primary takes writes",
            bound.as_millis()
        ))
    }
}

/// Whether a majority of Sentinels, a good replica and the first client are connected. Partitions
/// are transitive, so it is enough to test the links to that client.
fn can_be_served(site: &Deployment, faults: &Faults) -> bool {
    let is_here = |number: &usize| is_with_first_client(site, faults, *number);
    let sentinels = site.sentinels();
    let majority = sentinels.len() / 2 + 1;
    let most = Span(site.shape.down_after.0 * 5).as_millis() / 1000;
    let is_good = |number: &usize| {
        let server = &site.programs[*number];
        let down = server.field("master_link_down_since_seconds").map(str::parse::<u64>);
        let linked = server.field("master_link_status") == Some("up");
        linked || down.is_some_and(|down| down.is_ok_and(|down| down < most))
    };
    sentinels.filter(is_here).count() >= majority
        && (0..site.sentinels().start).filter(is_here).any(|number| is_good(&number))
}

/// Whether lossless mode is sure to allow writes on the first client's side: the servers there were
/// in sync when the only fault began, and are a majority of the witnesses.
fn is_permitted(site: &Deployment, faults: &Faults) -> bool {
    let Some(spec) = &site.shape.lossless else { return true };
    let is_here = |number: &usize| is_with_first_client(site, faults, *number);
    let present = (0..site.shape.servers).filter(is_here).count();
    faults.begun == 1
        && spec.changes.iter().all(Option::is_none)
        && 2 * present > site.shape.servers
}

fn is_with_first_client(site: &Deployment, faults: &Faults, number: usize) -> bool {
    let program = &site.programs[number];
    program.health == Health::Running && faults.reach.are_connected(program.host, site.clients[0])
}
