//! Changes the process title at run time.
//!
//! Invariant: the text passed to the kernel is NUL-terminated and never freed, and all other
//! addresses are those that the kernel reported.

use std::ffi::CString;
use std::fs;

/// The addresses that the system keeps of a process: `prctl_mm_map` of linux/prctl.h.
#[repr(C)]
struct Map {
    /// Code, data, heap and stack.
    before: [u64; 7],
    arguments: [u64; 2],
    environment: [u64; 2],
    auxiliary: u64,
    auxiliary_size: u32,
    executable: u32,
}

/// Sets the process title, if the kernel permits it.
pub fn show(text: &str) {
    let Ok(text) = CString::new(text) else { return };
    let len = text.as_bytes_with_nul().len() as u64;
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // SAFETY: no pointer is passed; the call returns the end of the heap.
    let heap_end = unsafe { libc::syscall(libc::SYS_brk, 0) } as u64;
    let Some(mut map) = parse(&stat, heap_end) else { return };
    let start = text.into_raw() as u64;
    map.arguments = [start, start + len];
    // SAFETY: see the module's invariant; the size is that of the value pointed to.
    unsafe {
        let size = size_of::<Map>();
        libc::prctl(libc::PR_SET_MM, libc::PR_SET_MM_MAP, &raw const map, size, 0);
    }
}

/// The addresses in force; the format is that of proc(5), `/proc/pid/stat`.
fn parse(stat: &str, heap_end: u64) -> Option<Map> {
    // The name, in brackets, may hold anything. The first field behind it is the third.
    let (_, fields) = stat.rsplit_once(") ")?;
    let fields: Vec<&str> = fields.split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    Some(Map {
        before: [field(26)?, field(27)?, field(45)?, field(46)?, field(47)?, heap_end, field(28)?],
        arguments: [field(48)?, field(49)?],
        environment: [field(50)?, field(51)?],
        auxiliary: 0,
        auxiliary_size: 0,
        // -1 keeps the current executable.
        executable: u32::MAX,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_those_of_the_process() {
        let fields: Vec<String> = (3..=52).map(|number: u64| number.to_string()).collect();
        let map = parse(&format!("7 (a) b) {}", fields.join(" ")), 99).expect("all fields");
        assert_eq!(map.before, [26, 27, 45, 46, 47, 99, 28]);
        assert_eq!((map.arguments, map.environment), ([48, 49], [50, 51]));
        assert!(parse("7 (a) R 1", 0).is_none());
    }
}
