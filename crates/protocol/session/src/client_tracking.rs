//! CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR.

use crate::client::SYNTAX;
use crate::session::{Session, Sessions};
use crate::tracking::{Tracking, TrackingMode, TrackingState};
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};
use wire::number;
use wire::reply::Reply;

/// Runs CLIENT TRACKING with the arguments `words`.
///
/// # Errors
/// The error reply for invalid or conflicting options.
pub fn track(
    words: &[&[u8]],
    session: &mut Session,
    sessions: &Sessions,
    tracking: &mut Tracking,
) -> Result<(), String> {
    let (switch, options) = words.split_first().ok_or(SYNTAX)?;
    let tracking_options = parse_options(options, session, sessions)?;
    match switch.to_ascii_lowercase().as_slice() {
        b"on" => {
            let tracking_options = validate(tracking_options, session.push.tracked.as_deref())?;
            tracking.begin(session, tracking_options);
        }
        b"off" => tracking.end(session),
        _ => return Err(SYNTAX.into()),
    }
    Ok(())
}

/// The options of CLIENT TRACKING, before they are validated.
#[derive(Default)]
struct TrackingOptions {
    tracked: TrackingState,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    prefixes: Vec<Box<[u8]>>,
}

fn parse_options(
    mut words: &[&[u8]],
    session: &Session,
    sessions: &Sessions,
) -> Result<TrackingOptions, String> {
    let mut tracking_options = TrackingOptions::default();
    while let [word, rest @ ..] = words {
        words = rest;
        match (word.to_ascii_lowercase().as_slice(), rest) {
            (b"redirect", [id, rest @ ..]) => {
                if tracking_options.tracked.redirect != 0 {
                    return Err("ERR A client can only redirect to a single other client".into());
                }
                let id = number::parse_i64(id);
                let id = id.ok_or("ERR value is not an integer or out of range")? as u64;
                if id != session.id && sessions.by_id(id).is_none() {
                    return Err("ERR The client ID you want redirect to does not exist".into());
                }
                tracking_options.tracked.redirect = id;
                words = rest;
            }
            (b"prefix", [prefix, rest @ ..]) => {
                tracking_options.prefixes.push(Box::from(*prefix));
                words = rest;
            }
            (b"bcast", _) => tracking_options.broadcast = true,
            (b"optin", _) => tracking_options.opt_in = true,
            (b"optout", _) => tracking_options.opt_out = true,
            (b"noloop", _) => tracking_options.tracked.no_loop = true,
            _ => return Err(SYNTAX.into()),
        }
    }
    Ok(tracking_options)
}

/// Validates the options against each other and against the session's current tracking state.
fn validate(
    tracking_options: TrackingOptions,
    old: Option<&TrackingState>,
) -> Result<TrackingState, String> {
    let TrackingOptions { mut tracked, broadcast, opt_in, opt_out, prefixes } = tracking_options;
    let held = old.map(|old| old.mode);
    let refuse = |why: &str| Err(format!("ERR {why}"));
    if !broadcast && !prefixes.is_empty() {
        return refuse("PREFIX option requires BCAST mode to be enabled");
    }
    if held.is_some_and(|held| (held == TrackingMode::Broadcast) != broadcast) {
        return refuse(
            "You can't switch BCAST mode on/off before disabling tracking for this client, and \
             then re-enabling it with a different mode.",
        );
    }
    if broadcast && (opt_in || opt_out) {
        return refuse("OPTIN and OPTOUT are not compatible with BCAST");
    }
    if opt_in && opt_out {
        return refuse("You can't specify both OPTIN mode and OPTOUT mode");
    }
    if (opt_in && held == Some(TrackingMode::OptOut))
        || (opt_out && held == Some(TrackingMode::OptIn))
    {
        return refuse(
            "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and \
             then re-enabling it with a different mode.",
        );
    }
    check_prefixes(&prefixes, old)?;
    tracked.prefixes = prefixes.into_iter().collect();
    tracked.mode = match (broadcast, opt_in, opt_out) {
        (true, ..) => TrackingMode::Broadcast,
        (_, true, _) => TrackingMode::OptIn,
        (_, _, true) => TrackingMode::OptOut,
        _ => TrackingMode::Read,
    };
    Ok(tracked)
}

/// Rejects overlapping prefixes.
fn check_prefixes(prefixes: &[Box<[u8]>], old: Option<&TrackingState>) -> Result<(), String> {
    let conflict = |which: &str, one: &[u8], other: &[u8]| {
        let (one, other) = (String::from_utf8_lossy(one), String::from_utf8_lossy(other));
        let rule = "Prefixes for a single client must not overlap.";
        Err(format!("ERR Prefix '{one}' overlaps with {which} prefix '{other}'. {rule}"))
    };
    let (held, mut given) = (old.map(|old| &old.prefixes), BTreeSet::new());
    for prefix in prefixes {
        if let Some(other) = held.and_then(|held| overlapping(held, prefix)) {
            return conflict("an existing", prefix, other);
        }
        if let Some(other) = overlapping(&given, prefix) {
            return conflict("another provided", other, prefix);
        }
        given.insert(prefix.clone());
    }
    Ok(())
}

/// Returns the element of `held` that overlaps `prefix`. The elements do not overlap each other.
fn overlapping<'a>(held: &'a BTreeSet<Box<[u8]>>, prefix: &[u8]) -> Option<&'a [u8]> {
    // Only neighbours can overlap: whatever sorts between a string and its prefix has that prefix
    // too.
    let after = held
        .range::<[u8], _>((Included(prefix), Unbounded))
        .next()
        .filter(|next| next.starts_with(prefix));
    let before = || held.range::<[u8], _>((Unbounded, Excluded(prefix))).next_back();
    let found = after.or_else(|| before().filter(|last| prefix.starts_with(last)));
    found.map(|found| &found[..])
}

/// Runs CLIENT CACHING.
pub(crate) fn set_caching(word: &[u8], session: &mut Session, reply: &mut Reply<'_>) {
    let Some(tracked) = &mut session.push.tracked else {
        return reply.error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
             or OPTOUT mode enabled",
        );
    };
    let (caches, error) = match word.to_ascii_lowercase().as_slice() {
        b"yes" => (
            TrackingMode::OptIn,
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        ),
        b"no" => (
            TrackingMode::OptOut,
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        ),
        _ => return reply.error(SYNTAX),
    };
    if tracked.mode != caches {
        return reply.error(error);
    }
    tracked.caching = true;
    reply.ok();
}

/// Returns the redirect ID that CLIENT GETREDIR and CLIENT LIST show; -1 if tracking is off.
pub(crate) fn redirect(session: &Session) -> i64 {
    session.push.tracked.as_ref().map_or(-1, |tracked| tracked.redirect as i64)
}

/// Runs CLIENT TRACKINGINFO.
pub(crate) fn tracking_info(session: &Session, reply: &mut Reply<'_>) {
    let mut flags = vec![if session.push.tracked.is_some() { "on" } else { "off" }];
    let tracked = session.push.tracked.as_deref().cloned().unwrap_or_default();
    let (caches, caching) = (tracked.mode, tracked.caching);
    let rules = [
        (caches == TrackingMode::Broadcast, "bcast"),
        (caches == TrackingMode::OptIn, "optin"),
        (caches == TrackingMode::OptIn && caching, "caching-yes"),
        (caches == TrackingMode::OptOut, "optout"),
        (caches == TrackingMode::OptOut && caching, "caching-no"),
        (tracked.no_loop, "noloop"),
        (tracked.broken, "broken_redirect"),
    ];
    flags.extend(rules.into_iter().filter(|(is, _)| *is).map(|(_, flag)| flag));
    reply.map(3);
    reply.field("flags").set(flags.len());
    for flag in &flags {
        reply.bulk(flag.as_bytes());
    }
    reply.field("redirect").integer(redirect(session));
    reply.field("prefixes").bulks(tracked.prefixes.iter());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlaps_match_a_brute_force_search() {
        let texts = ["", "a", "ab", "abc", "b", "ba", "ab1", "ab2", "c", "b1"];
        let boxed = |text: &str| Box::from(text.as_bytes());
        for one in texts {
            for other in texts {
                for third in texts {
                    let all = [one, other, third];
                    let overlap = |a: &str, b: &str| a.starts_with(b) || b.starts_with(a);
                    let any = overlap(one, other) || overlap(one, third) || overlap(other, third);
                    let found = check_prefixes(&all.map(boxed), None);
                    assert_eq!(found.is_err(), any, "{all:?}");
                    let prefixes = BTreeSet::from([boxed(one)]);
                    let old = TrackingState { prefixes, ..TrackingState::default() };
                    let found = check_prefixes(&[boxed(other), boxed(third)], Some(&old));
                    assert_eq!(found.is_err(), any, "{all:?}");
                }
            }
        }
    }
}
