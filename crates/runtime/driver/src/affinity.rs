//! The CPUs on which each group of threads may run.
//!
//! A thread inherits the affinity of the one that starts it, so each calls [`join`] first.

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::fmt;
use std::sync::OnceLock;

/// The set of each [`Group`]. Absent if no list is configured.
static SETS: OnceLock<[CpuSet; 3]> = OnceLock::new();

/// Threads that share a CPU list.
#[derive(Clone, Copy, Debug)]
pub enum Group {
    /// The event loop, and the threads that it starts without naming a group.
    Server,
    /// File I/O, TLS handshakes, memory upkeep and the cluster bus.
    Background,
    /// Offloaded jobs: encoding and decoding snapshots, and freeing values.
    Snapshot,
}

/// Why a CPU list cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListError {
    /// It is malformed.
    Syntax,
    /// The process cannot run on any of its CPUs.
    Unavailable,
}

impl fmt::Display for ListError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ListError::Syntax => "expected CPU numbers and ranges, such as 0,2-3 or 0-7:2",
            ListError::Unavailable => "this process cannot run on any of these CPUs",
        })
    }
}

/// The configured CPUs of each group.
#[derive(Default)]
pub struct Plan([Vec<usize>; 3]);

impl Plan {
    /// Adds the CPUs of a list in Redis's syntax to a group.
    ///
    /// # Errors
    /// The list is unusable, and nothing was added.
    pub fn add(&mut self, group: Group, list: &str) -> Result<(), ListError> {
        let cpus = parse(list).ok_or(ListError::Syntax)?;
        // Only the kernel knows which CPUs the process's cpuset has.
        let tried = sched_getaffinity(None).and_then(|inherited| {
            sched_setaffinity(None, &set_of(&cpus))?;
            sched_setaffinity(None, &inherited)
        });
        tried.map(|()| self.0[group as usize].extend(cpus)).map_err(|_| ListError::Unavailable)
    }

    /// Makes [`join`] apply the plan. A group without CPUs gets those of the calling thread.
    pub fn install(self) {
        if self.0.iter().any(|cpus| !cpus.is_empty())
            && let Ok(inherited) = sched_getaffinity(None)
        {
            SETS.get_or_init(|| {
                self.0.map(|cpus| if cpus.is_empty() { inherited } else { set_of(&cpus) })
            });
        }
    }
}

/// Moves the calling thread to the CPUs of a group.
pub fn join(group: Group) {
    if let Some(sets) = SETS.get() {
        // If the CPUs have gone offline since, the thread stays where it is.
        let _ = sched_setaffinity(None, &sets[group as usize]);
    }
}

fn set_of(cpus: &[usize]) -> CpuSet {
    let mut set = CpuSet::new();
    for cpu in cpus {
        set.set(*cpu);
    }
    set
}

/// Parses `FIRST[-LAST[:STEP]],...`.
fn parse(list: &str) -> Option<Vec<usize>> {
    let number = |text: &str| text.trim().parse::<usize>().ok();
    let mut cpus = Vec::new();
    for item in list.split(',') {
        let (range, step) = item.split_once(':').unwrap_or((item, "1"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, step) = (number(first)?, number(step).filter(|step| *step > 0)?);
        let last = number(last).filter(|last| first <= *last)?;
        cpus.extend((first..=last.min(CpuSet::MAX_CPU - 1)).step_by(step));
    }
    Some(cpus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_have_numbers_ranges_and_steps() {
        assert_eq!(parse("0-7:2"), Some(vec![0, 2, 4, 6]));
        assert_eq!(parse("1, 10-11"), Some(vec![1, 10, 11]));
        assert_eq!(parse("0-99999999999").map(|cpus| cpus.len()), Some(CpuSet::MAX_CPU));
        for invalid in ["", "a", "3-1", "1,", "0-4:0", "-1"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
