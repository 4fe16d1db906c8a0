//! Joins the event histories of all nodes into one account of each failover.
//!
//! The promoted replica records the promotion, a Sentinel the cause and the votes, and the old
//! primary how far its data reached. Durations use one node's clock, never two.

use crate::doctor::loss::{self, Loss};
use client::Address;
use std::cmp::Reverse;
use survey::record::Record;
use survey::units::{duration, size};
use survey::{Deployment, Kind};

/// The most failovers that are reported.
const MAX_FAILOVERS: usize = 50;
/// How far apart a Sentinel's record and the promoted replica's may be, including clock skew.
const SAME_FAILOVER_MS: u64 = 300_000;

/// A completed or aborted failover. `None` means unknown.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Failover {
    /// Unix time in milliseconds.
    pub time: u64,
    /// The name of its shard. In a cluster, that is the slots that it had then.
    pub shard: Option<String>,
    /// The primary that was replaced.
    pub old_primary: Option<Address>,
    /// `None` if the failover was aborted.
    pub new_primary: Option<Address>,
    /// A cause of the event history; for an aborted failover, the reason.
    pub cause: Option<String>,
    /// The epoch of the election.
    pub epoch: Option<u64>,
    /// The votes that the winner had when it won.
    pub votes: Option<u64>,
    /// The votes that it needed.
    pub quorum: Option<u64>,
    /// From the last contact with the old primary to the promotion.
    pub downtime_ms: Option<u64>,
    /// Whether the witnesses confirmed that the new primary had every acknowledged write.
    pub is_lossless: bool,
    /// How much of the old primary's replication stream the new one lacked. It is left out for a
    /// lossless failover, where no client was told of those writes.
    pub discarded: Option<Loss>,
}

/// An event and the index of the node that recorded it.
type Event<'d> = (usize, &'d Record);

/// The recent failovers, newest first.
pub fn failovers(deployment: &Deployment) -> Vec<Failover> {
    // The last reading of a node that has since become unreachable counts too.
    let histories = deployment.nodes.iter().map(|node| node.latest.as_ref()?.events.as_ref());
    let events: Vec<Event<'_>> = histories
        .enumerate()
        .flat_map(|(node, events)| events.into_iter().flatten().map(move |event| (node, event)))
        .collect();
    let newest = |kind: &str| {
        let mut found: Vec<Event<'_>> =
            events.iter().copied().filter(|(_, event)| event.text("event") == Some(kind)).collect();
        found.sort_by_key(|(_, event)| Reverse(event.number("time")));
        found.truncate(MAX_FAILOVERS);
        found
    };
    let mut promotions = newest("promoted");
    let mut failovers: Vec<Failover> = Vec::new();
    for (_, led) in newest("failover").into_iter().rev() {
        let mut failover = read(deployment, led);
        if failovers.iter().any(|earlier| failover.repeats(earlier)) {
            continue;
        }
        if let Some(promotion) = take_promotion(deployment, &mut promotions, &failover) {
            // The Sentinels have only followed the operator's decision.
            if let cause @ Some("lossless-takeover") = promotion.1.text("cause") {
                (failover.cause, failover.votes) = (cause.map(String::from), None);
            }
            failover.set_loss(deployment, promotion);
        }
        failovers.push(failover);
    }
    for promotion @ (node, event) in promotions {
        let mut failover = read(deployment, event);
        failover.new_primary = Some(deployment.nodes[node].address.clone());
        failover.shard = shard_name(deployment, event, Some(node));
        failover.set_loss(deployment, promotion);
        failovers.push(failover);
    }
    // Repeated attempts must not displace the completed failovers.
    let aborted = newest("failover-aborted").into_iter().take(MAX_FAILOVERS / 5);
    failovers.extend(aborted.map(|(_, event)| read(deployment, event)));
    for failover in &mut failovers {
        if failover.cause.as_deref() == Some("manual") && failover.downtime_ms.is_none() {
            failover.downtime_ms = pause_ms(deployment, &events, failover);
        }
        if failover.cause.as_deref() == Some("crash")
            && was_shut_down(deployment, &events, failover)
        {
            failover.cause = Some(String::from("shutdown"));
        }
    }
    failovers.sort_by_key(|failover| Reverse(failover.time));
    failovers.truncate(MAX_FAILOVERS);
    failovers
}

fn read(deployment: &Deployment, event: &Record) -> Failover {
    let time = event.number("time").unwrap_or(0);
    let old_primary = event.address("old-primary");
    let server = old_primary.as_ref().and_then(|address| deployment.find(address));
    // REPLICAOF NO ONE says nothing about whether the old primary was serving.
    let last_contact =
        event.number("last-contact").filter(|_| event.text("cause") != Some("replicaof"));
    Failover {
        time,
        shard: shard_name(deployment, event, server),
        new_primary: event.address("new-primary"),
        cause: event.text("cause").or(event.text("reason")).map(String::from),
        epoch: event.number("epoch"),
        votes: event.number("votes").filter(|_| event.text("cause") != Some("takeover")),
        quorum: event.number("quorum"),
        downtime_ms: last_contact.map(|contact| time.saturating_sub(contact)),
        is_lossless: false,
        discarded: None,
        old_primary,
    }
}

/// The name of the shard at the time of an event. The current slots of `server` may be others.
fn shard_name(deployment: &Deployment, event: &Record, server: Option<usize>) -> Option<String> {
    let current = || deployment.shard_of(server.filter(|_| deployment.kind != Kind::Cluster)?);
    let recorded = event.text("name").or(event.text("slots"));
    recorded.or_else(|| Some(&current()?.name)).map(String::from)
}

/// With FAILOVER, only the old primary knows for how long it has paused its writes.
fn pause_ms(deployment: &Deployment, events: &[Event<'_>], failover: &Failover) -> Option<u64> {
    let old_primary = deployment.find(failover.old_primary.as_ref()?)?;
    let own = events.iter().filter(|(node, _)| *node == old_primary).map(|(_, event)| event);
    let demotions = own.filter(|event| event.text("event") == Some("demoted"));
    let distance = |event: &Record| event.number("time").unwrap_or(0).abs_diff(failover.time);
    let nearest = demotions.min_by_key(|event| distance(event));
    let demotion = nearest.filter(|event| distance(event) <= SAME_FAILOVER_MS)?;
    demotion.number("time")?.checked_sub(demotion.number("last-contact")?)
}

/// Peers cannot tell a shutdown from a crash, but the old primary can at its next start.
fn was_shut_down(deployment: &Deployment, events: &[Event<'_>], failover: &Failover) -> bool {
    let old_primary = failover.old_primary.as_ref().and_then(|address| deployment.find(address));
    let last_contact = failover.time.saturating_sub(failover.downtime_ms.unwrap_or(0));
    let own = events.iter().filter(|(node, _)| Some(*node) == old_primary).map(|(_, event)| event);
    let starts = own.filter(|event| event.text("event") == Some("started"));
    let later = starts.filter(|event| event.number("time") > Some(last_contact));
    let next = later.min_by_key(|event| event.number("time"));
    next.is_some_and(|event| event.text("previous") == Some("shutdown"))
}

/// Removes and returns the promotion that a Sentinel's failover caused.
fn take_promotion<'d>(
    deployment: &Deployment,
    promotions: &mut Vec<Event<'d>>,
    failover: &Failover,
) -> Option<Event<'d>> {
    let promoted = deployment.find(failover.new_primary.as_ref()?)?;
    let distance = |event: &Record| event.number("time").unwrap_or(0).abs_diff(failover.time);
    let candidates = promotions.iter().enumerate().filter(|(_, (node, _))| *node == promoted);
    let (apart, index) = candidates.map(|(index, (_, event))| (distance(event), index)).min()?;
    (apart <= SAME_FAILOVER_MS).then(|| promotions.remove(index))
}

impl Failover {
    /// Every Sentinel that adopts the witnesses' choice records the same failover.
    fn repeats(&self, earlier: &Failover) -> bool {
        self.epoch == earlier.epoch
            && self.shard == earlier.shard
            && (&self.old_primary, &self.new_primary)
                == (&earlier.old_primary, &earlier.new_primary)
            && self.votes.is_none()
    }

    fn set_loss(&mut self, deployment: &Deployment, (node, promotion): Event<'_>) {
        self.is_lossless = promotion.text("in-sync") == Some("yes");
        self.discarded = loss::of(deployment, node, promotion).filter(|_| !self.is_lossless);
    }

    /// Why it happened, as a sentence.
    pub fn explanation(&self) -> String {
        let text = match (self.cause.as_deref(), &self.new_primary) {
            (Some(reason), None) => return format!("The failover was aborted: {reason}."),
            (Some("crash"), _) => {
                "The primary crashed or was shut down: its port refused connections."
            }
            (Some("shutdown"), _) => "The primary was shut down.",
            (Some("timeout"), _) => {
                "The primary did not reply in time: it was stalled or partitioned."
            }
            (Some("restart"), _) => "The primary restarted, and its data may have been stale.",
            (Some("sick"), _) => "The primary asked to be replaced: its disk or network was bad.",
            (Some("manual"), _) => "An operator, the manager or a stopping primary requested it.",
            (Some("force"), _) => {
                "An operator forced the failover, without waiting for the primary."
            }
            (Some("takeover"), _) => "An operator requested a takeover, which needs no votes.",
            (Some("lossless-takeover"), _) => {
                "A recovery or LOSSLESS TAKEOVER chose this server's data over that of the others."
            }
            (Some("replicaof"), _) => "An operator or a Sentinel sent REPLICAOF NO ONE.",
            (Some(other), _) => return format!("The recorded cause is '{other}'."),
            (None, _) => "The cause is unknown, because this server keeps no event history.",
        };
        text.into()
    }

    /// The votes, the downtime and the loss, as far as they are known.
    pub(crate) fn consequences(&self) -> String {
        let votes = self.votes.zip(self.quorum).map(|(votes, quorum)| {
            let epoch = self.epoch.map(|epoch| format!(" in epoch {epoch}")).unwrap_or_default();
            format!("Votes: {votes}{epoch}, {quorum} needed.")
        });
        let downtime = self.downtime_ms.map(|ms| format!("Downtime: at most {}.", duration(ms)));
        let discarded = self.new_primary.as_ref().map(|_| match self.discarded {
            _ if self.is_lossless => String::from("No acknowledged write was lost."),
            Some(Loss { bytes: 0, .. }) => String::from("No writes were discarded."),
            Some(Loss { bytes, is_minimum }) => {
                let bound = if is_minimum { "at least " } else { "" };
                format!("Discarded: {bound}{} of the replication stream.", size(bytes))
            }
            None => String::from("Discarded: unknown."),
        });
        [votes, downtime, discarded].into_iter().flatten().collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::fixtures::{Fixture, at};

    const PROMOTED: &str = "event=promoted time=9000 old-primary=a:1 replid=r offset=500";

    fn pair() -> Fixture {
        Fixture::default().server("b:1", None).server("a:1", Some("b:1")).server("c:1", Some("b:1"))
    }

    #[test]
    fn the_next_start_of_the_old_primary_reveals_a_shutdown() {
        let cause = |next: &str| {
            let fixture = pair()
                .event("b:1", &format!("{PROMOTED} cause=crash last-contact=8000"))
                .event("a:1", "event=started time=10 previous=shutdown")
                .event("a:1", &format!("event=started time=9500 previous={next}"))
                .event("a:1", "event=started time=20000 previous=shutdown");
            failovers(&fixture.assemble("b:1")).remove(0).cause.unwrap()
        };
        assert_eq!([cause("crash"), cause("shutdown")], ["crash", "shutdown"]);
    }

    #[test]
    fn a_failover_keeps_the_slots_that_its_shard_had() {
        let fixture = Fixture::cluster(&[("b:1", "0-16383"), ("a:1", "b:1")])
            .event("b:1", &format!("{PROMOTED} slots=0-99"))
            .event("b:1", "event=promoted time=1 old-primary=a:1");
        let shards = failovers(&fixture.assemble("b:1")).into_iter().map(|failover| failover.shard);
        assert_eq!(shards.collect::<Vec<_>>(), [Some("0-99".into()), None]);
    }

    #[test]
    fn writes_that_a_lossless_failover_discards_are_no_loss() {
        let fixture = pair()
            .event("b:1", &format!("{PROMOTED} in-sync=yes"))
            .event("a:1", "event=demoted replid=r offset=600");
        let failover = failovers(&fixture.assemble("b:1")).remove(0);
        assert_eq!(failover.discarded, None);
        assert_eq!(failover.consequences(), "No acknowledged write was lost.");
    }

    #[test]
    fn a_sentinel_gets_no_credit_for_a_lossless_takeover() {
        let led = "event=failover time=9100 new-primary=b:1 cause=crash votes=2 quorum=2";
        let fixture = pair()
            .sentinel("s:1", "b:1", &["a:1", "c:1"], &[], 1)
            .event("b:1", &format!("{PROMOTED} cause=lossless-takeover"))
            .event("s:1", led);
        let failover = failovers(&fixture.assemble("s:1")).remove(0);
        assert!(failover.explanation().contains("LOSSLESS TAKEOVER") && failover.votes.is_none());
    }

    #[test]
    fn a_failover_that_two_sentinels_have_adopted_is_listed_once() {
        let adopted = |time| format!("event=failover time={time} new-primary=b:1 epoch=1");
        let fixture = pair()
            .sentinel("s:1", "b:1", &["a:1", "c:1"], &[], 1)
            .event("b:1", &format!("{PROMOTED} in-sync=yes"))
            .event("s:1", &adopted(9100))
            .event("s:1", &adopted(9102));
        let [only] = &failovers(&fixture.assemble("s:1"))[..] else { panic!() };
        assert!(only.is_lossless && only.time == 9100);
    }

    #[test]
    fn a_sentinel_supplies_the_cause_of_a_promotion() {
        let fixture = pair()
            .sentinel("s:1", "b:1", &["a:1", "c:1"], &[], 1)
            .event("b:1", &format!("{PROMOTED} cause=replicaof last-contact=1"))
            .event("b:1", "event=promoted time=900000 cause=replicaof last-contact=1")
            .event("a:1", "event=demoted replid=r offset=600")
            .event(
                "s:1",
                "event=failover time=9100 name=db old-primary=a:1 new-primary=b:1 cause=timeout \
                 last-contact=5800 epoch=4 votes=2 quorum=2",
            )
            .event("s:1", "event=failover-aborted time=7000 name=db reason=no-good-slave");
        let [by_hand, led, aborted] = &failovers(&fixture.assemble("s:1"))[..] else { panic!() };
        assert_eq!((by_hand.cause.as_deref(), by_hand.downtime_ms), (Some("replicaof"), None));
        assert_eq!((&led.old_primary, &led.new_primary), (&Some(at("a:1")), &Some(at("b:1"))));
        assert_eq!(
            led.consequences(),
            "Votes: 2 in epoch 4, 2 needed. Downtime: at most 3.3 s. Discarded: 100 bytes of the \
             replication stream."
        );
        assert_eq!(aborted.explanation(), "The failover was aborted: no-good-slave.");
    }
}
