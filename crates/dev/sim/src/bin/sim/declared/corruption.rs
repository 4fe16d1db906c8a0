//! A value changes in the memory of one copy.

use super::pods::Site;
use super::sick_host::Victim;
use crate::deployment::Outcome;
use crate::invariants::{CORRUPTED_KEY, findings};

impl Site {
    /// The other copies have to outvote that copy, which then has to save its data and resync.
    pub(super) fn corrupt_copy(&mut self, victim: Victim) -> Outcome<()> {
        let mut primary = None;
        self.repeat_until("a primary stores the key", |site| {
            for number in site.primaries() {
                if site.ask(number, &["SET", CORRUPTED_KEY, "right"])?.is_some() {
                    primary = Some(number);
                }
            }
            Ok(primary.is_some())
        })?;
        let primary = primary.expect("the wait has ended");
        let shard = |number| self.report(number).and_then(|report| report.lossless.shard);
        let mut copies = self.running();
        copies.retain(|number| shard(*number) == shard(primary));
        copies.retain(|number| (*number == primary) == (victim == Victim::Primary));
        let corrupted = self.rng.pick(&copies);
        let value = |site: &mut Site| {
            site.ask(corrupted, &["READONLY"])?;
            site.ask(corrupted, &["GET", CORRUPTED_KEY])
        };
        let write = ["DEBUG", "LOCAL-WRITE", "SET", CORRUPTED_KEY, "wrong"];
        self.ask(corrupted, &write)?.ok_or("the value cannot be corrupted")?;
        self.wait_until("no difference is found", |site| findings(&site.world).next().is_some())?;
        self.repeat_until("the copy is repaired", |site| {
            Ok(value(site)?.as_deref() == Some("right"))
        })?;
        let host = self.sets[0].pods[corrupted].host;
        if !self.world.files_in(host, "").iter().any(|name| name.contains("discarded-1")) {
            return Err("the corrupted copy has not been saved".into());
        }
        Ok(())
    }
}
