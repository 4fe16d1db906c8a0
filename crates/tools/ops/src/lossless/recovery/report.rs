//! Shows a recovery plan as text or JSON.

use super::plan::{Action, Plan, ServerCopy};
use client::table::align;
use serde_json::{Value, json};

const NO_TERM: &str = "It has the highest offset. No file records a term, so a replaced primary \
                       may look better than its successor.";

/// The plan for an operator.
pub(super) fn lines(plan: &Plan) -> Vec<String> {
    let mut rows = vec![["server", "role", "in sync", "term", "offset", "keys"].map(String::from)];
    rows.extend(plan.copies.iter().map(|copy| row(plan, copy)));
    for outsider in &plan.outsiders {
        let (name, keys) = (outsider.node.name(), outsider.keys.to_string());
        rows.push([&name, "not in the shard", "no", "-", "-", &keys].map(String::from));
    }
    for (name, is_listed) in &plan.unreachable {
        let in_sync = if *is_listed { "last known" } else { "no" };
        rows.push([name, "unreachable", in_sync, "-", "-", "-"].map(String::from));
    }
    let mut lines = vec![format!("Shard {} is {}.", plan.name, plan.status.state.name())];
    lines.extend(align(&rows).into_iter().map(|line| format!("  {line}")));
    if !matches!(plan.action, Action::None(_)) {
        let chosen = plan.copies[plan.chosen].node.name();
        lines.push(format!("Copy to keep: {chosen}. {}", reason(plan)));
        lines.push(format!("May be missing: {}", missing(plan)));
    }
    lines.extend([format!("Plan: {}", steps(plan)), String::new()]);
    lines
}

fn row(plan: &Plan, copy: &ServerCopy) -> [String; 6] {
    let term = copy.status.data_term;
    let in_sync = if plan.status.has_witness_majority() { "yes" } else { "last known" };
    [
        copy.node.name(),
        role(copy).into(),
        if copy.is_in_sync { in_sync } else { "no" }.into(),
        if term == 0 { "-".into() } else { term.to_string() },
        copy.offset.to_string(),
        copy.keys.to_string(),
    ]
}

fn role(copy: &ServerCopy) -> &'static str {
    if copy.is_primary { "primary" } else { "replica" }
}

/// The plan for a script.
pub(super) fn json(plan: &Plan) -> Value {
    let copy = |it: &ServerCopy| {
        let term = Some(it.status.data_term).filter(|term| *term > 0);
        json!({"server": it.node.name(), "role": role(it), "in_sync": it.is_in_sync, "term": term,
               "offset": it.offset, "keys": it.keys})
    };
    let action = match plan.action {
        Action::Promote => Some("promote"),
        Action::Takeover => Some("takeover"),
        Action::Forget => Some("forget"),
        Action::None(_) => None,
    };
    json!({
        "name": plan.name,
        "state": plan.status.state.name(),
        "copies": Value::from_iter(plan.copies.iter().map(copy)),
        "unreachable": Value::from_iter(plan.unreachable.iter().map(|(name, _)| name.as_str())),
        "action": action,
        "keep": action.map(|_| plan.copies[plan.chosen].node.name()),
        "reason": action.map(|_| reason(plan)),
        "missing": action.map(|_| missing(plan)),
        "may_lose_writes": action.is_some() && plan.action != Action::Promote,
        "plan": steps(plan),
    })
}

/// Why the copy was chosen.
fn reason(plan: &Plan) -> String {
    let (chosen, term) = (&plan.copies[plan.chosen], plan.copies[plan.chosen].status.data_term);
    let higher = plan.copies.iter().find(|other| other.offset > chosen.offset);
    match higher {
        _ if plan.copies[0].progress() > chosen.progress() => {
            format!("--keep names it, although {} is better.", plan.copies[0].node.name())
        }
        _ if plan.chosen > 0 => "--keep names it.".into(),
        _ if chosen.is_in_sync => "It is in the last known in-sync set.".into(),
        _ if plan.copies.len() == 1 => "It is the only one that is running.".into(),
        _ if chosen.offset == 0 => "No server has any data of the shard.".into(),
        _ if term == 0 => NO_TERM.into(),
        Some(other) => format!(
            "Its data is from term {term}. The higher offset of {} is from an earlier term, and \
             counts writes that were never acknowledged.",
            other.node.name()
        ),
        None => format!("It has the highest offset in term {term}, the latest of any copy."),
    }
}

/// Which acknowledged writes the copy may lack.
fn missing(plan: &Plan) -> String {
    let chosen = &plan.copies[plan.chosen];
    let (term, last) = (chosen.status.data_term, plan.status.term.unwrap_or(0));
    let mut text = match plan.action {
        Action::Promote => return "nothing.".into(),
        _ if chosen.is_in_sync && !chosen.is_primary => format!(
            "the writes after offset {}. If this replica was disconnected first, its primary may \
             have continued without it.",
            chosen.offset
        ),
        _ if chosen.is_in_sync => {
            "nothing, unless another primary has been elected that no running server knows of."
                .into()
        }
        _ if chosen.offset == 0 => "all writes.".into(),
        _ if term > 0 && term < last => format!(
            "the writes after offset {} of term {term}, and all writes up to term {last}.",
            chosen.offset
        ),
        _ => format!(
            "the writes after offset {}, such as those that had not reached a disk.",
            chosen.offset
        ),
    };
    let listed = plan.unreachable.iter().filter(|(_, is_listed)| *is_listed);
    let listed: Vec<&str> = listed.map(|(name, _)| name.as_str()).collect();
    if !listed.is_empty() {
        text += &format!(" If {} can be started, do that first.", listed.join(" or "));
    }
    text
}

fn steps(plan: &Plan) -> String {
    let chosen = plan.copies[plan.chosen].node.name();
    match &plan.action {
        Action::Promote => format!("the witnesses elect {chosen}."),
        Action::Takeover => format!(
            "{chosen} becomes the primary, and the other servers replace their data with its own."
        ),
        Action::Forget => format!(
            "the shard leaves lossless mode, with {chosen} as its primary. First make sure that \
             the unreachable servers and witnesses stay down: nothing prevents a second primary."
        ),
        Action::None(reason) => format!("none. {}.", reason.trim_end().trim_end_matches('.')),
    }
}
