//! Runs one outage plan. After each outage, all durable writes must be present and writes must
//! resume without an operator.

use super::plan::{Kind, Outage, Plan};
use crate::counter_client::{TAGS, key, slot_of};
use crate::deployment::{Deployment, Outcome};
use crate::invariants::{every_slot_is_served, files_are_closed, replicas_are_equal};
use crate::lossless::{Lossless, Spec};
use crate::run::RunStats;
use machine::Span;
use sim::World;
use sim::local_client::show;
use wire::value::Value;

/// Power fails after this long even if too few file operations have completed.
const SOON: Span = Span::millis(100);
/// How many times longer a slow disk takes.
const SLOWER: u64 = 50;
/// Time allowed for the rewrite after AOF is turned on.
const JOINED: Span = Span::secs(3);
/// Time limit for recovery.
const BOUND: Span = Span::secs(60);

/// Runs the plan and checks the invariants.
pub(crate) fn run(plan: &Plan) -> (World, Outcome<RunStats>) {
    let mut deployment = Deployment::new(plan.seed, plan.shape.clone());
    let outcome = run_outages(&mut deployment, plan);
    (deployment.world, Lossless::finish(deployment.lossless, outcome))
}

fn run_outages(d: &mut Deployment, plan: &Plan) -> Outcome<RunStats> {
    d.invariants.seen.strict = plan.is_strict();
    d.form()?;
    d.enable_lossless()?;
    let mut healing = Span(0);
    for (number, outage) in plan.outages.iter().enumerate() {
        d.run(outage.pause)?;
        if let Some((change, lead)) = Spec::change_before(&plan.shape.lossless, number, true) {
            d.change_lossless(change)?;
            d.run(*lead)?;
        }
        d.world.note(&outage.to_string());
        let power = matches!(outage.kind, Kind::Power { .. } | Kind::Switch);
        d.invariants.acknowledged.strict = plan.is_strict() || !power;
        let victims = outage.server.map_or(0..d.servers.len(), |server| server..server + 1);
        inject(d, &Vec::from_iter(victims), outage)?;
        d.if_lossless(Lossless::disturb);
        healing = healing.max(every_slot_is_served(d, BOUND)?);
        check_counters(d)?;
    }
    d.invariants.acknowledged.strict = true;
    replicas_are_equal(d)?;
    files_are_closed(d)?;
    Ok(RunStats::of(d, healing))
}

/// Starts the large write or AOF rewrite that precedes an outage, injects the outage and ends it.
fn inject(d: &mut Deployment, victims: &[usize], outage: &Outage) -> Outcome<()> {
    let send_to_all = |d: &mut Deployment, words| {
        for server in victims {
            d.send(*server, words);
        }
    };
    if outage.value > 0
        && let Some(server) = d.writer(slot_of(0))
    {
        d.send(server, &format!("SET large:{{t0}} {}", "v".repeat(outage.value)));
    }
    if outage.rewrite {
        send_to_all(d, "BGREWRITEAOF");
    }
    match outage.kind {
        Kind::Power { operations } => {
            let node = d.servers[victims[0]].node;
            let hosts = Vec::from_iter(victims.iter().map(|server| d.servers[*server].host));
            d.world.crash_after_files(node, operations, &hosts);
            d.until(SOON, |d| !d.world.is_alive(node))?;
        }
        Kind::Terminate => victims.iter().try_for_each(|server| d.terminate(*server))?,
        Kind::Switch => {
            send_to_all(d, "CONFIG SET appendonly no");
            d.run(outage.lasts)?;
            send_to_all(d, "CONFIG SET appendonly yes");
            d.run(JOINED)?;
        }
        Kind::Kill => return interrupt(d, victims, outage, Deployment::kill, Deployment::restart),
        Kind::Full { .. } | Kind::Failing { .. } | Kind::Slow => {
            return run_with_bad_disks(d, victims, outage);
        }
    }
    interrupt(d, victims, outage, Deployment::crash, Deployment::power_on)
}

/// Stops the victims together, and starts them one by one.
fn interrupt(
    d: &mut Deployment,
    victims: &[usize],
    outage: &Outage,
    stop: fn(&mut Deployment, usize),
    start: fn(&mut Deployment, usize),
) -> Outcome<()> {
    for server in victims {
        stop(d, *server);
    }
    d.run(outage.lasts)?;
    victims.iter().try_for_each(|server| {
        start(d, *server);
        d.run(outage.gap)
    })
}

/// Time passes with bad disks; processes may have to start with them.
fn run_with_bad_disks(d: &mut Deployment, victims: &[usize], outage: &Outage) -> Outcome<()> {
    let set_disks = |d: &mut Deployment, is_bad| {
        for host in victims.iter().map(|server| d.servers[*server].host) {
            match outage.kind {
                Kind::Full { room, .. } if is_bad => d.world.fill_disk_after(host, room),
                Kind::Full { .. } => d.world.fill_disk(host, false),
                Kind::Failing { .. } => d.world.fail_disk(host, is_bad),
                _ => d.world.slow_disk(host, if is_bad { SLOWER } else { 1 }),
            }
        }
    };
    set_disks(d, true);
    d.run(outage.lasts)?;
    if let Kind::Full { killed: true, .. } | Kind::Failing { killed: true } = outage.kind {
        interrupt(d, victims, outage, Deployment::kill, Deployment::restart)?;
        d.run(outage.lasts)?;
    }
    set_disks(d, false);
    Ok(())
}

/// Pauses writes and checks all counters. Their values become the new baseline.
fn check_counters(d: &mut Deployment) -> Outcome<()> {
    d.journal.borrow_mut().writes_paused = true;
    d.run(Span::secs(1))?;
    let clients = d.clients.len();
    for tag in 0..TAGS {
        let server = d.writer(slot_of(tag)).ok_or("nobody has a slot in quiet")?;
        let keys: Vec<String> = (0..clients).map(|client| key(client, tag)).collect();
        let Some(Value::Array(values)) = d.request(server, &format!("MGET {}", keys.join(" ")))
        else {
            return Err(format!("server {server} does not say what it has"));
        };
        for (client, value) in values.iter().enumerate() {
            let value = show(value).parse().unwrap_or(0);
            d.invariants.acknowledged.check_value((client, tag), value)?;
        }
    }
    d.invariants.acknowledged.strict = true;
    d.journal.borrow_mut().writes_paused = false;
    Ok(())
}
