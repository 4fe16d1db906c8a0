//! One round: a fault on the primary, its repair, and the recovery of the deployment.

use super::super::rng::Rng;
use super::clients::{self, Clients, Outcome};
use super::shard::{HOSTS, Layout, TestedShard};
use anyhow::{Result, ensure};
use rustix::process::Signal;
use std::thread::sleep;
use std::time::Duration;
use testkit::connection::check_field;
use testkit::{Server, eventually};

/// Enough acknowledged writes to show that a primary is serving.
const WRITES: usize = 50;
/// Longer than a primary waits for a silent replica before it tries to remove it.
const CUT: Duration = Duration::from_millis(1500);
/// Long enough for the cluster or the Sentinels to attempt a failover.
const FAILOVER_ATTEMPT: Duration = Duration::from_secs(3);

/// What happens to the primary. The last three only disturb it, and it must keep its role.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// It is killed, and restarted after the failover.
    Kill,
    /// It gets SIGTERM, and is restarted after its exit.
    Terminate,
    /// Its host loses power until the failover.
    HostLoss,
    /// It is paused until the failover.
    Stop,
    /// Its host is isolated until the failover.
    Partition,
    /// It loses the link to a replica and is killed. `min-replicas-to-write 1` keeps a second copy.
    CutWithMinReplicas,
    /// The same, but the replica leaves the in-sync set. `appendfsync always` preserves the copy.
    CutWithFsync,
    /// It is killed and restarted at once.
    Restart,
    /// The same, without its files.
    RestartEmpty,
    LongCommand,
    PartitionedReplica,
    /// Its host is unplugged again and again, which may cause one failover.
    FlappingLink,
}

/// What the servers keep on disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Persistence {
    /// An RDB file from before the round.
    Snapshot,
    AofEverySecond,
    AofAlways,
}

impl Fault {
    /// The name in tables and in `--only`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill -9",
            Self::Terminate => "SIGTERM",
            Self::HostLoss => "host loss",
            Self::Stop => "SIGSTOP",
            Self::Partition => "host partition",
            Self::CutWithMinReplicas => "link cut and kill, min-replicas-to-write 1",
            Self::CutWithFsync => "link cut and kill, appendfsync always",
            Self::Restart => "restart with files",
            Self::RestartEmpty => "restart without files",
            Self::LongCommand => "10 s command",
            Self::PartitionedReplica => "partitioned replica",
            Self::FlappingLink => "flapping link",
        }
    }

    /// The faults of a layout's durability test. The control has those that always lose writes
    /// with asynchronous replication.
    pub(super) fn all_for(Layout { topology, lossless, .. }: Layout) -> Vec<Self> {
        let mut faults = Vec::new();
        if lossless {
            faults.extend([Self::Kill, Self::Terminate, Self::HostLoss, Self::Stop]);
        }
        faults.push(Self::Partition);
        if lossless || topology.copies() == 2 {
            faults.extend([Self::CutWithMinReplicas, Self::CutWithFsync]);
        }
        if lossless {
            faults.extend([Self::Restart, Self::RestartEmpty]);
        }
        faults
    }

    fn persistence(self, rng: &mut Rng) -> Persistence {
        let all = [Persistence::Snapshot, Persistence::AofEverySecond, Persistence::AofAlways];
        match self {
            Self::CutWithMinReplicas => Persistence::Snapshot,
            Self::CutWithFsync => Persistence::AofAlways,
            _ => all[rng.below(all.len())],
        }
    }
}

/// Runs a round with random persistence.
pub(super) fn run_round(
    shard: &mut TestedShard<'_>,
    fault: Fault,
    round: u32,
    rng: &mut Rng,
) -> Result<Outcome> {
    let primary = configure(shard, fault, fault.persistence(rng))?;
    observe(shard, fault, primary, round, rng)
}

/// Injects and repairs a fault while the clients run, and checks their history on the primary.
pub(super) fn observe(
    shard: &mut TestedShard<'_>,
    fault: Fault,
    primary: usize,
    round: u32,
    rng: &mut Rng,
) -> Result<Outcome> {
    let addresses: Vec<_> = shard.servers.iter().map(Server::address).collect();
    let lan = shard.lan;
    let history = clients::during(lan, &addresses, round, |clients| {
        clients.wait_for_writes(WRITES)?;
        sleep(Duration::from_micros(rng.below(200_000) as u64));
        inject(shard, fault, primary, clients, rng)?;
        shard.settle()?;
        clients.wait_for_writes(WRITES)
    })?;
    let primary = &shard.servers[shard.settle()?];
    eventually("the replicas have as many keys as the primary", || {
        let expected = primary.query("DBSIZE")?;
        for server in &shard.servers {
            let keys = server.query("DBSIZE")?;
            ensure!(keys == expected, "port {} has {keys} of {expected} keys", server.port);
        }
        Ok(())
    })?;
    history.check(primary)
}

/// Applies and saves the round's directives on every server, and returns the primary's index.
fn configure(shard: &TestedShard<'_>, fault: Fault, persistence: Persistence) -> Result<usize> {
    let aof = match persistence {
        Persistence::Snapshot => "appendonly no appendfsync everysec",
        Persistence::AofEverySecond => "appendonly yes appendfsync everysec",
        Persistence::AofAlways => "appendonly yes appendfsync always",
    };
    let min_replicas = u8::from(fault == Fault::CutWithMinReplicas);
    for server in &shard.servers {
        server.query(&format!("CONFIG SET {aof} min-replicas-to-write {min_replicas}"))?;
    }
    for server in &shard.servers {
        eventually("the data is on disk", || {
            if persistence == Persistence::Snapshot {
                return server.query("SAVE").map(drop);
            }
            let info = server.query("INFO persistence replication")?;
            if shard.layout.lossless && persistence == Persistence::AofAlways {
                check_field(&info, "lossless_durable", "1")?;
            }
            check_field(&info, "aof_rewrite_scheduled", "0")?;
            check_field(&info, "aof_rewrite_in_progress", "0")
        })?;
    }
    let primary = shard.settle()?;
    for server in &shard.servers {
        server.query("CONFIG REWRITE")?;
    }
    Ok(primary)
}

/// Injects a fault and repairs it. No step sends a command that would help the deployment.
fn inject(
    shard: &mut TestedShard<'_>,
    fault: Fault,
    primary: usize,
    clients: &Clients,
    rng: &mut Rng,
) -> Result<()> {
    let wait_for_failover = |shard: &TestedShard<'_>| {
        shard.wait_for_successor(primary)?;
        clients.wait_for_writes(WRITES)
    };
    let lan = shard.lan;
    let unplug = |index: usize, ms: u64| {
        lan.unplug(HOSTS[index])?;
        sleep(Duration::from_millis(ms));
        lan.plug(HOSTS[index])
    };
    match fault {
        Fault::LongCommand => shard.servers[primary].query("DEBUG SLEEP 10").map(drop),
        Fault::PartitionedReplica => unplug((primary + 1) % shard.servers.len(), 5000),
        Fault::FlappingLink => [300, 700, 1500].repeat(4).into_iter().try_for_each(|ms| {
            sleep(Duration::from_millis(500));
            unplug(primary, ms)
        }),
        Fault::Kill => {
            shard.servers[primary].process.kill();
            wait_for_failover(shard)?;
            shard.restart(primary)
        }
        Fault::Terminate => {
            shard.servers[primary].process.signal(Signal::TERM);
            shard.servers[primary].process.try_wait()?;
            wait_for_failover(shard)?;
            shard.restart(primary)
        }
        Fault::HostLoss => shard.power_cycle(primary, wait_for_failover),
        Fault::Stop => {
            shard.servers[primary].process.signal(Signal::STOP);
            let result = wait_for_failover(shard);
            shard.servers[primary].process.signal(Signal::CONT);
            result
        }
        Fault::Partition => {
            lan.unplug(HOSTS[primary])?;
            let result = wait_for_failover(shard);
            lan.plug(HOSTS[primary]).and(result)
        }
        Fault::CutWithMinReplicas | Fault::CutWithFsync => {
            let copies = shard.servers.len();
            let replica = (primary + 1 + rng.below(copies - 1)) % copies;
            let link = [HOSTS[primary], HOSTS[replica]];
            lan.part(link)?;
            let result = kill_behind_cut(shard, fault, [primary, replica], clients);
            lan.join(link).and(result)?;
            shard.restart(primary)
        }
        Fault::Restart | Fault::RestartEmpty => {
            shard.servers[primary].process.kill();
            if fault == Fault::RestartEmpty {
                shard.delete_files(primary)?;
            }
            shard.restart(primary)
        }
    }
}

/// Kills a primary that cannot reach a replica, and gives the deployment time to fail over.
fn kill_behind_cut(
    shard: &mut TestedShard<'_>,
    fault: Fault,
    [primary, replica]: [usize; 2],
    clients: &Clients,
) -> Result<()> {
    let Layout { topology, lossless, .. } = shard.layout;
    // In lossless mode, writes resume only once the replica has left the in-sync set.
    let falls_behind = fault == Fault::CutWithFsync || topology.copies() > 2;
    sleep(CUT);
    if falls_behind {
        clients.wait_for_writes(WRITES)?;
    }
    shard.servers[primary].process.kill();
    if lossless && fault == Fault::CutWithFsync && topology.copies() == 2 {
        // The only in-sync copy is down, so the shard must wait for it.
        sleep(FAILOVER_ATTEMPT);
    } else {
        shard.wait_for_successor(primary)?;
    }
    if lossless && falls_behind {
        let role = shard.servers[replica].connect()?.info("role")?;
        ensure!(role != "master", "the out-of-sync replica was promoted");
    }
    Ok(())
}
