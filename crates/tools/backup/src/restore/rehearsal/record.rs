//! The result of the last rehearsal, in the location. `--follow` turns it into metrics.

use crate::archive::Archive;
use crate::metrics::Metric;
use crate::{Result, clock};
use client::json;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const FILE: &str = "checks/rehearsal.json";

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Record {
    /// When the last rehearsal passed, or else when the first one began, in Unix milliseconds. So a
    /// rehearsal that is always killed is noticed too.
    passed: u64,
    /// How long the restore of that rehearsal took.
    seconds: f64,
    /// How many have failed since.
    failures: u64,
}

impl Record {
    fn first() -> Self {
        Record { passed: clock::system(), seconds: 0.0, failures: 0 }
    }

    /// `None` if there is none. A damaged one counts as a failure, so that the alert fires.
    pub(crate) fn read(archive: &Archive) -> Result<Option<Self>> {
        match archive.read_small(FILE) {
            Err(error) if error.is_lost_file() => Ok(None),
            bytes => {
                let record = serde_json::from_slice(&bytes?);
                Ok(Some(record.unwrap_or(Record { failures: 1, ..Record::first() })))
            }
        }
    }

    fn write(self, archive: &Archive) -> Result<Self> {
        archive.put(FILE, json::compact(&self) + "\n").map(|()| self)
    }

    pub(super) fn begin(archive: &Archive) -> Result<Self> {
        Record::read(archive)?.unwrap_or_else(Record::first).write(archive)
    }

    /// `duration` is that of the restore, if the rehearsal has passed.
    pub(super) fn end(self, archive: &Archive, duration: Option<Duration>) -> Result<()> {
        let record = match duration {
            Some(took) => {
                Record { passed: clock::system(), seconds: took.as_secs_f64(), failures: 0 }
            }
            None => Record { failures: self.failures + 1, ..self },
        };
        record.write(archive).map(drop)
    }

    pub(crate) fn metrics(self) -> [Metric; 3] {
        [
            (
                "holdfast_backup_rehearsal_age_seconds",
                clock::system().saturating_sub(self.passed) as f64 / 1000.0,
                "The time since a rehearsal last passed.",
            ),
            (
                "holdfast_backup_rehearsal_duration_seconds",
                self.seconds,
                "How long the restore of that rehearsal took.",
            ),
            (
                "holdfast_backup_rehearsal_failures",
                self.failures as f64,
                "The rehearsals that have failed since then.",
            ),
        ]
    }
}
