//! `holdfast migrate`: checks a running source, copies it into a deployment, compares the two,
//! and switches.
//!
//! The target is a standby until the switch, and the source rejects writes from then on. So at most
//! one of them accepts writes, wherever a run is interrupted.

mod comparison;
mod record;
mod write_stop;

use super::promote::{Eviction, TargetSite, has_writes_of, set_standby};
use super::replacement::Confirmations;
use super::{Sites, foreign_indexes, replicate};
use crate::archive::Archive;
use crate::encryption::Keys;
use crate::failover::{present_primaries, through_failovers};
use crate::primaries::{Primaries, Primary, Seed};
use crate::settings::Settings;
use crate::{Error, Result, ask};
use client::table::{plural, readable};
use client::{Code, ErrorReply};
use comparison::{Comparison, Key};
use record::{Phase, Record};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use transfer::discard::Proof;
use transfer::peer::Peer;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often a source that should have no writes is scanned before the switch is abandoned.
const MAX_FINAL_SCANS: usize = 3;

/// The arguments of `holdfast migrate`.
#[derive(clap::Args)]
pub struct Options {
    /// Any server or Sentinel of the source: HOST:PORT, or a redis:// or rediss:// URI
    source: String,
    /// Any server of the deployment
    target: String,
    /// Where the writes wait for the target
    #[arg(long, value_name = "DIRECTORY", default_value = "holdfast-migrate")]
    dir: String,
    /// Switch without asking
    #[arg(long)]
    yes: bool,
    /// Copy with SCAN and DUMP, as for a source that has no PSYNC
    #[arg(long)]
    scan: bool,
    /// Switch although the source cannot be made to reject writes. Stop its applications first
    #[arg(long)]
    writes_stopped: bool,
    /// Continue although the checks of the source have found a blocker
    #[arg(long)]
    force: bool,
    /// Go back: copy the target's data to the source, which then accepts writes again
    #[arg(long, conflicts_with_all = ["scan", "writes_stopped", "force", "replace"])]
    back: bool,
    #[command(flatten)]
    confirmations: Confirmations,
    #[command(flatten)]
    eviction: Eviction,
    #[command(flatten)]
    sites: Sites,
}

struct Migration<'m> {
    options: &'m Options,
    source: Seed,
    target: Seed,
    archive: Archive,
    record: Record,
}

/// Runs a migration up to its switch.
///
/// # Errors
/// See [`Error`].
pub fn run(options: &Options) -> Result<()> {
    crate::deny_files_to_others();
    // A mirror takes these signals for its regular end, and would report success.
    for signal in [SIGINT, SIGTERM] {
        let always = Arc::new(AtomicBool::new(true));
        signal_hook::flag::register_conditional_shutdown(signal, 128 + signal, always)
            .map_err(Error::refused)?;
    }
    let seeds = options.seeds()?;
    let (source, target) = (seeds.0.primaries()?, present_primaries(&seeds.1)?);
    if source.overlaps(&target) {
        return Err(Error::refused("the source and the target are one deployment"));
    } else if !target.deployment.is_declared() {
        return Err(Error::refused("the target is not a deployment. Is it the second address?"));
    }
    let archive = Archive::open(&options.dir, true, Keys::default())?;
    let record = Record::new(&source, &target);
    let phase = record.stored_phase(&archive)?;
    let migration = Migration { options, source: seeds.0, target: seeds.1, archive, record };
    let why = match (phase, options.back) {
        (None, true) => "this directory has no migration. Give the --dir that it had",
        (None, false) if write_stop::is_set(&source) => {
            "the source has been migrated already. Give the --dir of that migration"
        }
        (Some(Phase::Returning), false) => {
            "only the target has all writes, because --back was interrupted. Complete that first"
        }
        (Some(Phase::Returned), false) => {
            "this migration has gone back. To migrate again, use --replace and a new --dir"
        }
        (Some(Phase::Copying | Phase::Returned), true) => {
            write_stop::set(&migration.source, &source, false)?;
            println!("The source has all data, and accepts writes.");
            return Ok(());
        }
        (Some(Phase::Switched | Phase::Returning), true) => {
            return migration.go_back(&source, &target);
        }
        (Some(Phase::Switched), false) => return migration.finish(false),
        (None | Some(Phase::Copying), false) => return migration.go_forward(&source, target),
    };
    Err(Error::refused(why))
}

impl Options {
    fn seeds(&self) -> Result<(Seed, Seed)> {
        Ok((self.sites.source(&self.source)?, self.sites.target(&self.target)?))
    }
}

/// Before the copy.
impl Migration<'_> {
    fn go_forward(&self, source: &Primaries, target: Primaries) -> Result<()> {
        self.archive.claim_for_mirror()?;
        self.check_source(source, &target)?;
        let scans = self.options.scan || !self.has_psync(&source.all[0])?;
        let prepare = |target: &Primaries| self.prepare(source, target, scans);
        match through_failovers(&self.target, target, prepare)?.0.filter(|_| scans) {
            Some(proof) => self.archive.mark_copied().and_then(|()| self.by_scanning(&proof))?,
            None => self.by_mirror(source)?,
        }
        self.finish(!scans)
    }

    fn check_source(&self, source: &Primaries, target: &Primaries) -> Result<()> {
        println!("Checking the source, which has {}.", plural(source.keys(), "key"));
        let into_cluster = target.is_cluster && !source.is_cluster;
        let (connector, primary) = (&self.source.access.servers, &source.all[0].address);
        if let Err(report) = preflight::check_source(connector, primary, into_cluster) {
            print!("{report}");
            if !self.options.force {
                return Err(Error::refused(
                    "nothing was changed. Remove the blockers, or add --force",
                ));
            }
        }
        Ok(())
    }

    fn check_databases(&self, source: &Primaries, target: &Primaries) -> Result<()> {
        let databases = source.all.iter().flat_map(|primary| primary.reading.info.databases());
        let highest = databases.map(|database| database.index).max().unwrap_or(0);
        let mut connections = target.open("mirror", &self.target.access.servers, false)?;
        connections.check_database(highest).map_err(|why| {
            Error::Refused(format!(
                "the source has keys in database {highest}, but {why}. Raise the target's \
                 'databases', or in a cluster 'cluster-databases'"
            ))
        })
    }

    /// A real PSYNC would start a snapshot. Without arguments, it shows only whether it exists.
    fn has_psync(&self, primary: &Primary) -> Result<bool> {
        let server = Peer::open(&primary.endpoint, &self.source.access.servers);
        let reply = server.and_then(|mut server| server.call(&["PSYNC"])).map_err(Error::Server)?;
        let is_refused = ErrorReply::of(&reply)
            .is_some_and(|error| matches!(error.code(), Code::UnknownCommand | Code::NoPerm));
        Ok(!is_refused && primary.reading.info.field("dragonfly_version").is_none())
    }

    /// Makes the target a standby with the source's users and settings. Returns the permission to
    /// overwrite its data, unless a mirror is to decide that from its checkpoints.
    fn prepare(
        &self,
        source: &Primaries,
        target: &Primaries,
        scans: bool,
    ) -> Result<Option<Proof>> {
        self.check_databases(source, target)?;
        let archive = &self.archive;
        let is_standby = target.all.iter().all(Primary::is_standby);
        let proof = match Proof::empty(target.keys() + target.libraries()) {
            Some(proof) => Some(proof),
            None if is_standby && !scans => None,
            None if is_standby && archive.has_been_copied()? => Some(Proof::scratch()),
            None if archive.has_been_copied()? => {
                return Err(Error::refused(
                    "the target already accepts writes, so nothing was changed. To delete its data \
                     and migrate again, use --replace and a new --dir",
                ));
            }
            None => Some(self.options.confirmations.for_foreign_data(archive)?),
        };
        let connector = &self.target.access.servers;
        let settings = Settings::of_server(&source.all[0], &self.source.access.servers)?;
        settings.check(target, connector)?;
        self.record.save(Phase::Copying, archive)?;
        settings.apply(target, connector, false)?;
        if !is_standby {
            set_standby(&target.deployment, connector, "yes")?;
        }
        Ok(proof)
    }
}

/// The copy and the switch.
impl Migration<'_> {
    fn by_mirror(&self, source: &Primaries) -> Result<()> {
        let (seeds, dir) = (self.options.seeds()?, self.options.dir.clone());
        let confirmations = self.options.confirmations;
        let mirror = std::thread::spawn(move || replicate(seeds, &dir, confirmations, None));
        // The mirror reports its own errors, and continues after most of them.
        let has_caught_up = || -> Result<bool> {
            let (source, mut target) = (self.source.primaries()?, TargetSite::open(&self.target)?);
            std::thread::sleep(5 * POLL_INTERVAL);
            Ok(target.complete_copy()?.is_some_and(|status| has_writes_of(&status, &source)))
        };
        while !has_caught_up().unwrap_or(false) {
            if mirror.is_finished() {
                mirror.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
                return Err(Error::refused("the target has been promoted meanwhile"));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        // These keys were being written, unless they really differ.
        let changing = self.compare(None)?;
        self.switch(source, || {
            let (source, mut target) = (self.source.primaries()?, TargetSite::open(&self.target)?);
            target.wait_for(&source, &AtomicBool::new(false))?;
            let sites = [(&self.source, &source), (&self.target, &self.target.primaries()?)];
            let differing = Comparison::open(sites, None)?.check(changing)?;
            require_none(&differing, "Keep the source, and report this difference")
        })
    }

    /// Lets the target accept writes. `is_mirrored`: its checkpoints must show a complete copy.
    fn finish(&self, is_mirrored: bool) -> Result<()> {
        let open = |_: &Primaries| TargetSite::open(&self.target)?.accept_writes();
        let opened = through_failovers(&self.target, present_primaries(&self.target)?, open);
        let (status, _) = opened.map_err(|error| {
            Error::Refused(format!("{error}\nThe source rejects writes. Run the command again."))
        })?;
        if is_mirrored && status.is_none() {
            self.record.save(Phase::Copying, &self.archive)?;
            return Err(Error::refused(
                "the target has lost its copy during the switch. Do not use it, and add --back",
            ));
        }
        println!("The migration is complete. holdfast doctor shows where applications connect.");
        println!("To return to the source with all later writes, run this command with --back.");
        Ok(())
    }

    fn by_scanning(&self, proof: &Proof) -> Result<()> {
        println!(
            "Copying with SCAN. Writes must stop for as long as two further scans take, and expiry \
             times can be off by up to 2 s."
        );
        self.compare(Some(proof))?;
        let connector = &self.target.access.servers;
        self.switch(&self.source.primaries()?, || {
            let mut connections = self.target.primaries()?.open("mirror", connector, true)?;
            foreign_indexes::copy(&self.source, &mut connections)?;
            drop(connections);
            until_equal(|| self.compare(Some(proof)))
        })
    }

    /// Returns the keys that differed. With a proof, the target has been given the source's values.
    fn compare(&self, proof: Option<&Proof>) -> Result<Vec<Key>> {
        let attempt = |target: &Primaries| {
            let source = self.source.primaries()?;
            Comparison::open([(&self.source, &source), (&self.target, target)], proof)?.check_all()
        };
        Ok(through_failovers(&self.target, present_primaries(&self.target)?, attempt)?.0)
    }

    /// Stops the source's writes, and lets it accept them again unless `complete` succeeds.
    fn switch(&self, source: &Primaries, complete: impl FnOnce() -> Result<()>) -> Result<()> {
        let Options { yes, writes_stopped, eviction, .. } = *self.options;
        println!(
            "The target is ready. After the switch, the source rejects writes with NOREPLICAS."
        );
        if !yes && !ask()? {
            return Err(Error::refused(
                "the source still serves. To switch, run the command again",
            ));
        }
        eviction.check(&present_primaries(&self.target)?)?;
        let completed = match write_stop::set(&self.source, source, true) {
            Ok(()) => {
                println!("The source rejects writes.");
                complete()
            }
            Err(_) if writes_stopped => complete(),
            Err(error) => Err(Error::Refused(format!(
                "the source cannot be made to reject writes: {error}\nStop its applications, \
                 and run the command again with --writes-stopped"
            ))),
        };
        let completed = completed.and_then(|()| self.record.save(Phase::Switched, &self.archive));
        completed.map_err(|error| match write_stop::set(&self.source, source, false) {
            Ok(()) => Error::Refused(format!("{error}\nThe source accepts writes.")),
            Err(second) => {
                Error::Refused(format!("{error}\nThe source may reject writes: {second}"))
            }
        })
    }

    /// The source has to accept writes for the copy, so no application may use it yet.
    fn go_back(&self, source: &Primaries, target: &Primaries) -> Result<()> {
        println!(
            "The {} of {} will be replaced with the target's {}. The target then rejects writes.",
            plural(source.keys(), "key"),
            self.record.source(),
            plural(target.keys(), "key")
        );
        let is_confirmed = self.options.yes || ask()?;
        let proof =
            Proof::confirmed(is_confirmed, "nothing was changed", "Type 'yes', or add --yes");
        let proof = proof.map_err(Error::refused)?;
        self.record.save(Phase::Returning, &self.archive)?;
        write_stop::set(&self.source, source, false)?;
        let copy = || {
            let (source, target) = (self.source.primaries()?, self.target.primaries()?);
            let sites = [(&self.target, &target), (&self.source, &source)];
            Comparison::open(sites, Some(&proof))?.check_all()
        };
        copy()?;
        set_standby(&target.deployment, &self.target.access.servers, "yes")?;
        until_equal(copy)?;
        self.record.save(Phase::Returned, &self.archive)?;
        println!("The source has all writes. Point the applications to it.");
        Ok(())
    }
}

/// A scan that finds no difference proves that the copy is complete.
fn until_equal(mut scan: impl FnMut() -> Result<Vec<Key>>) -> Result<()> {
    let mut differing = Vec::new();
    for _ in 0..MAX_FINAL_SCANS {
        differing = scan()?;
        if differing.is_empty() {
            break;
        }
    }
    require_none(&differing, "Stop the applications that still write, and run the command again")
}

fn require_none(differing: &[Key], next_step: &str) -> Result<()> {
    let Some((database, key)) = differing.first() else {
        println!("All keys are equal.");
        return Ok(());
    };
    Err(Error::Refused(format!(
        "the copy differs in {}, such as \"{}\" in database {database}. {next_step}",
        plural(differing.len() as u64, "key"),
        readable(key)
    )))
}
