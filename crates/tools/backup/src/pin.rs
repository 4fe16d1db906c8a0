//! Keeps `--keep` from deleting the files of a running restore.
//!
//! A restore writes its pin, and then checks that the manifest exists. `--keep` deletes the
//! manifest, and then looks for pins before it deletes any other file. So in a race, either the
//! restore stops before it has changed its target, or its files stay.

use super::archive::{self, Archive};
use super::manifest::Manifest;
use super::{Error, Result};
use transfer::discard::Proof;

/// A restore that was killed leaves its pin, which counts for this many milliseconds of the log's
/// uptime.
const LIFETIME: u64 = 48 * 3600 * 1000;

/// An empty file, whose name has these fields.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Pin {
    /// The backup with which the restore begins.
    pub(super) id: String,
    /// The first segment that it needs.
    pub(super) first_segment: u64,
    /// The log's uptime when the pin was written.
    uptime: u64,
    /// Tells concurrent restores apart.
    random: u32,
}

/// Removes a pin when it is dropped.
pub(super) struct PinGuard<'a> {
    archive: &'a Archive,
    pin: Pin,
}

impl Pin {
    /// Pins a backup and the log that follows it. `None` if `--keep` never deletes that backup.
    pub(super) fn write<'a>(
        archive: &'a Archive,
        id: &str,
        manifest: &Manifest,
    ) -> Result<Option<PinGuard<'a>>> {
        if manifest.generation.is_none() {
            return Ok(None);
        }
        let tail = archive.tail(archive.last_segment()?.unwrap_or(0), 1)?;
        let pin = Pin {
            id: id.into(),
            first_segment: manifest.positions().0.segment,
            uptime: tail.map_or(0, |tail| tail.header.uptime),
            random: getrandom::u32().map_err(Error::refused)?,
        };
        archive.add_pin(&pin.name())?;
        Ok(Some(PinGuard { archive, pin }))
    }

    /// Returns the pins that count at this uptime of the log, and deletes the others.
    pub(super) fn current(archive: &Archive, uptime: u64) -> Result<Vec<Pin>> {
        let mut current = Vec::new();
        for pin in archive.pins()?.iter().filter_map(|name| Pin::parse(name)) {
            // The pin is ahead if the log has been replaced.
            if uptime.abs_diff(pin.uptime) < LIFETIME {
                current.push(pin);
            } else {
                archive.delete_pin(&pin.name(), &Proof::scratch())?;
            }
        }
        Ok(current)
    }

    fn name(&self) -> String {
        format!("{}_{}_{}_{:08x}", self.id, self.first_segment, self.uptime, self.random)
    }

    fn parse(name: &str) -> Option<Pin> {
        let fields = Vec::from_iter(name.split('_'));
        let [id, first_segment, uptime, random] = fields[..] else { return None };
        let pin = Pin {
            id: archive::time_of(id).map(|_| id.into())?,
            first_segment: first_segment.parse().ok()?,
            uptime: uptime.parse().ok()?,
            random: u32::from_str_radix(random, 16).ok()?,
        };
        (pin.name() == name).then_some(pin)
    }
}

impl Drop for PinGuard<'_> {
    fn drop(&mut self) {
        // A pin that remains only delays a deletion.
        let _ = self.archive.delete_pin(&self.pin.name(), &Proof::scratch());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encryption::Keys;

    #[test]
    fn the_pin_of_a_killed_restore_expires_and_other_files_stay() {
        const NAME: &str = "20270103T062340.260Z-6a727805_7_1000_0000002a";
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::open(dir.path().to_str().unwrap(), false, Keys::default()).unwrap();
        for name in [NAME, "notes_1_2_3"] {
            archive.add_pin(name).unwrap();
        }
        let id = String::from("20270103T062340.260Z-6a727805");
        let pin = Pin { id, first_segment: 7, uptime: 1000, random: 42 };
        assert_eq!(Pin::current(&archive, LIFETIME + 999).unwrap(), [pin]);
        assert_eq!(Pin::current(&archive, LIFETIME + 1000).unwrap(), []);
        assert_eq!(archive.pins().unwrap(), ["notes_1_2_3"]);
    }
}
