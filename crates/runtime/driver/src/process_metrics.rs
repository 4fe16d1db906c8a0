//! Collects process and host statistics.

use crate::options::Allocator;
use crate::sys;
use machine::ProcessMetrics;
use std::fs::read_to_string;
use std::path::Path;

/// Facts that do not change while the process runs, as a start for [`measure`].
pub(crate) fn constants() -> ProcessMetrics {
    let uname = rustix::system::uname();
    let text = |s: &std::ffi::CStr| s.to_string_lossy().into_owned();
    ProcessMetrics {
        capacity: memory_capacity(),
        pid: std::process::id(),
        executable: std::env::current_exe()
            .map_or_else(|_| String::new(), |p| p.to_string_lossy().into_owned()),
        os: format!(
            "{} {} {}",
            text(uname.sysname()),
            text(uname.release()),
            text(uname.machine())
        ),
        ..ProcessMetrics::default()
    }
}

/// The memory that this process can get.
pub fn memory_capacity() -> machine::Capacity {
    machine::Capacity {
        host: memory_total(),
        cgroup: cgroup_limit(Path::new("/proc/self/cgroup"), Path::new("/sys/fs/cgroup")),
    }
}

/// Measures what changes. Call it on the driver's main thread.
pub(crate) fn measure(metrics: &mut ProcessMetrics, memory: Option<Allocator>) {
    (metrics.cpu, metrics.main_thread_cpu) = (sys::process_time(), sys::thread_time());
    metrics.memory_resident = memory_resident();
    // Without allocator statistics, the resident size is the best approximation.
    [metrics.memory_allocated, metrics.memory_active, metrics.memory_kept] =
        memory.map_or([metrics.memory_resident; 3], |allocator| (allocator.report)());
}

#[cfg(target_os = "linux")]
fn memory_resident() -> u64 {
    use std::{fs::File, os::unix::fs::FileExt, sync::LazyLock};
    // Opening it costs more than reading it, and would fail once clients have all descriptors.
    static STATM: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/statm").ok());
    let mut text = [0; 128];
    let pages = STATM.as_ref().and_then(|file| {
        let len = file.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..len]).ok()?.split_ascii_whitespace().nth(1)?.parse::<u64>().ok()
    });
    pages.unwrap_or(0) * rustix::param::page_size() as u64
}

#[cfg(target_os = "linux")]
fn memory_total() -> u64 {
    let info = rustix::system::sysinfo();
    info.totalram as u64 * u64::from(info.mem_unit)
}

#[cfg(not(target_os = "linux"))]
fn memory_resident() -> u64 {
    0
}

#[cfg(not(target_os = "linux"))]
fn memory_total() -> u64 {
    0
}

/// The lowest memory limit of the process's cgroup and its ancestors, of version 1 or 2.
fn cgroup_limit(memberships: &Path, root: &Path) -> Option<u64> {
    let memberships = read_to_string(memberships).ok()?;
    let limit_of = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let read = |group| read_to_string(root.join(group).join(file)).ok()?.trim().parse().ok();
        Path::new(path.trim_start_matches('/')).ancestors().filter_map(read).min()
    };
    memberships.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::cgroup_limit;
    use std::fs::{create_dir_all, write};

    #[test]
    fn the_lowest_limit_among_the_ancestors_counts() {
        let dir = tempfile::tempdir().expect("a directory");
        let (root, memberships) = (dir.path(), dir.path().join("cgroup"));
        create_dir_all(root.join("pod/server")).expect("directories");
        write(&memberships, "0::/pod/server\n").expect("a file");
        write(root.join("pod/server/memory.max"), "max\n").expect("a file");
        assert_eq!(cgroup_limit(&memberships, root), None);
        write(root.join("pod/memory.max"), "4096\n").expect("a file");
        write(root.join("memory.max"), "8192\n").expect("a file");
        assert_eq!(cgroup_limit(&memberships, root), Some(4096));
    }
}
