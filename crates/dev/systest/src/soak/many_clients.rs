//! Measures the longest event-loop iteration while many clients connect, are listed and disconnect.

use super::{Options, connect, longest_during, ours, poll, print_longest_pause};
use anyhow::{Result, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::time::Duration;
use testkit::connection::Connection;
use testkit::cores::on_server_core;

/// The maximum duration of an event-loop iteration, in microseconds.
const LONGEST: u64 = 5000;

/// Measures each operation on a new server in each round. The minimum counts, since delays caused
/// by the server recur in every round and host noise does not.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut least = round(options)?;
    for _ in 1..options.rounds {
        for ((_, least), (_, longest)) in least.iter_mut().zip(round(options)?) {
            *least = longest.min(*least);
        }
    }
    println!("{} clients, longest iteration in microseconds (target: {LONGEST}):", options.clients);
    for (what, longest) in &least {
        println!("{what:<20} {longest:>6}");
    }
    print_longest_pause(Duration::from_secs(5))?;
    if let Some((what, _)) = least.iter().find(|(_, longest)| *longest > LONGEST) {
        bail!("the longest event-loop iteration of '{what}' exceeds the target");
    }
    Ok(())
}

fn round(options: &Options) -> Result<Vec<(&'static str, u64)>> {
    let most = options.clients + 100;
    raise_open_files(most as u64 + 100)?;
    let program = ours(options).with(&format!("--maxclients {most} --tcp-backlog 4096"));
    let server = on_server_core(|| program.start())?;
    let mut asking = Connection::open(server.port)?;
    let mut crowd = Vec::new();
    let connecting = longest_during(&mut asking, |asking| {
        crowd = (0..options.clients).map(|_| connect(server.port)).collect::<Result<_>>()?;
        wait_for(asking, options.clients + 1)
    })?;
    let mut metrics = vec![("connecting", connecting)];
    for what in ["CONFIG GET *", "INFO everything", "CLIENT LIST"] {
        metrics.push((what, longest_during(&mut asking, |asking| asking.query(what).map(drop))?));
    }
    let closing = longest_during(&mut asking, |asking| {
        drop(crowd);
        wait_for(asking, 1)
    })?;
    metrics.push(("closing", closing));
    Ok(metrics)
}

/// Waits until there are so many clients.
fn wait_for(asking: &mut Connection, count: usize) -> Result<()> {
    poll(&format!("there are not {count} clients"), || {
        Ok(asking.info_in("clients", "connected_clients")? == Some(count.to_string()))
    })
}

/// Lets this process have so many files.
pub(super) fn raise_open_files(wanted: u64) -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < wanted) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum: limit.maximum })?;
    }
    Ok(())
}
