//! A failover that a person wants while the primary is well: the primary is asked to hand its role
//! over, by FAILOVER. It holds writers back until the replica has everything, so nothing is lost.
//! A pause holds them back further, until they are disconnected: libraries find the new primary and
//! ask again then, and hand a refusal to the program.

use crate::failover::{Failover, Stage, direct};
use crate::group::{Group, Member};
use crate::link::Asked;
use crate::sentinel::Sentinel;
use crate::server::Role;
use machine::{Instant, Level, Out, Span};
use wire::value::Value;

/// Whether the primary does it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Handover {
    /// It has not been asked.
    No,
    Asked,
    /// It cannot: the replica is promoted without it.
    Unable,
}

/// For how long a primary holds writers back at most; then it goes on as before.
const PATIENCE: Span = Span::secs(2);

/// For how long writers are held back at most, if we do not come to disconnect them.
const PAUSE: Span = Span::millis(2500);

/// Refusals of a primary that does not know the command, may not be asked for it, or is stuck in a
/// script. After any other the replica must not be promoted behind its back.
const UNABLE: [&str; 3] = ["ERR unknown command", "NOPERM", "BUSY"];
/// Refusals since the replica is not connected, which it may be in a moment.
const EARLY: [&str; 2] = ["ERR FAILOVER target", "ERR FAILOVER requires connected replicas"];
/// For how long it is waited for.
const ATTACHING: Span = Span::secs(3);

impl Sentinel {
    /// Asks the primary to hand over to a replica, if that may work; whether it was asked.
    pub(crate) fn ask_handover(
        &self,
        group: &mut Group,
        word: &str,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let Some(to) = group.replicas.get(word).map(|server| server.address.clone()) else {
            return false;
        };
        let Some(failover) = group.failover.as_mut().filter(|failover| {
            failover.forced && failover.handover == Handover::No && group.primary.down.now.is_none()
        }) else {
            return false;
        };
        let (port, patience) = (to.port.to_string(), PATIENCE.as_millis().to_string());
        let (terms, pause) = (&group.terms, PAUSE.as_millis().to_string());
        let pause = [terms.name("CLIENT"), "PAUSE", &pause, "WRITE"];
        let words = [terms.name("FAILOVER"), "TO", &to.host, &port, "TIMEOUT", &patience];
        let link = &mut group.primary.link;
        if !link.ask(&pause, Asked::Nothing, out) || !link.ask(&words, Asked::Handover, out) {
            return false;
        }
        failover.handover = Handover::Asked;
        failover.enter(Stage::WaitPromotion, now);
        true
    }

    /// The primary's answer.
    pub(crate) fn handover_answered(
        &mut self,
        group: &mut Group,
        reply: &Value,
        now: Instant,
        out: &mut Out,
    ) {
        let waits = |failover: &&mut Failover| {
            failover.stage == Stage::WaitPromotion && failover.handover == Handover::Asked
        };
        let Some(failover) = group.failover.as_mut().filter(waits) else { return };
        let Value::Error(text) = reply else {
            // Its time runs from here.
            failover.enter(Stage::WaitPromotion, now);
            return;
        };
        let text = String::from_utf8_lossy(text);
        let_write(group, out);
        let Some(failover) = &mut group.failover else { return };
        let name = &group.name;
        let is_early = EARLY.iter().any(|early| text.starts_with(early));
        if is_early && now.since(failover.began) < ATTACHING {
            failover.handover = Handover::No;
            return failover.enter(Stage::Promote, now);
        }
        if UNABLE.iter().any(|unable| text.starts_with(unable)) {
            failover.handover = Handover::Unable;
            failover.enter(Stage::Promote, now);
            let text = format_args!(
                "The primary of '{name}' cannot hand its role over ({text}): its replica takes it, \
                 and what has not reached the replica is lost"
            );
            return out.log(Level::Warning, text);
        }
        let text = format_args!("The primary of '{name}' does not hand its role over: {text}");
        out.log(Level::Warning, text);
        self.give_up(group, "-failover-abort-slave-timeout", out);
    }

    /// Gives up if the primary has. If it has died over it, its replica takes the role.
    pub(crate) fn wait_for_handover(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let (name, primary) = (&group.name, &group.primary);
        let Some(failover) = &mut group.failover else { return };
        if failover.handover != Handover::Asked {
            return;
        }
        if primary.down.now.is_some() {
            let text = format_args!("The primary of '{name}' has not handed its role over in time");
            out.log(Level::Warning, text);
            failover.handover = Handover::Unable;
            return failover.enter(Stage::Promote, now);
        }
        let late = failover.since + PATIENCE + Span::millis(500);
        // Its answer may still be on the way.
        let answered = !primary.link.awaits(&Asked::Handover);
        let keeps = primary.role == Role::Primary && primary.refreshed.is_some_and(|at| at > late);
        if answered && keeps {
            let text = format_args!(
                "The primary of '{name}' keeps its role: its replica did not have everything in \
                 time"
            );
            out.log(Level::Warning, text);
            self.give_up(group, "-failover-abort-slave-timeout", out);
        }
    }

    /// The role was handed over. The old primary's clients are to ask anew where to go, and would
    /// otherwise learn it only by being refused.
    pub(crate) fn end_handover(&mut self, group: &mut Group, out: &mut Out) {
        if group.failover.as_ref().is_none_or(|failover| failover.handover != Handover::Asked) {
            return;
        }
        let (names, to) = (self.settings.announce_names, group.address().clone());
        if let Some((terms, primary)) = group.parts(&Member::Primary) {
            direct(terms, primary, Some((to.shown(names), to.port)), out);
            let_write(group, out);
        }
    }
}

impl Group {
    /// Whether the primary holds writers back for us. What we tell the others there would wait too,
    /// and whatever we ask after it.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.failover.as_ref().is_some_and(|failover| {
            failover.stage == Stage::WaitPromotion && failover.handover == Handover::Asked
        })
    }
}

/// Ends the pause.
fn let_write(group: &mut Group, out: &mut Out) {
    // Without a connection, it ends by itself.
    let _ = group.primary.link.ask(&[group.terms.name("CLIENT"), "UNPAUSE"], Asked::Nothing, out);
}
