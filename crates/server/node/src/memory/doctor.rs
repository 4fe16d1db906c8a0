//! The MEMORY DOCTOR report.

use super::MemoryStats;
use std::fmt::Write;

/// Below this usage no diagnosis is made.
const MIN_USED: u64 = 5 << 20;
/// Differences below this are noise.
const NOISE: i64 = 10 << 20;

impl MemoryStats {
    /// Returns the MEMORY DOCTOR report. Scripts match the beginnings of its sentences.
    pub(crate) fn diagnosis(&self) -> String {
        if self.used < MIN_USED {
            return String::from(
                "Hi Sam, this instance is empty or is using very little memory: there is nothing \
                 to be found in it yet. Come back when it holds more data.\n",
            );
        }
        let issues: Vec<String> = self.issues();
        if issues.is_empty() {
            return String::from(
                "Hi Sam, I can't find any memory issue in your instance. All metrics are \
                 normal.\n",
            );
        }
        let mut text =
            String::from("Sam, I detected a few issues in this instance memory implants:\n\n");
        for issue in issues {
            // Writing to a String cannot fail.
            let _ = write!(text, " * {issue}\n\n");
        }
        text
    }

    fn issues(&self) -> Vec<String> {
        let [inside, kept, rss_overhead, whole] = self.overheads();
        let peak = self.peak as f64 / self.used as f64;
        let each = |(bytes, count): (u64, u64)| bytes.checked_div(count).unwrap_or(0);
        let found = [
            (
                peak > 1.5,
                format!(
                    "Peak memory: the peak was more than 150% of current usage. Freed memory may \
                     not have been returned to the OS; it is reused as the dataset grows. MEMORY \
                     PURGE releases what it can. (peak / used: {peak:.2})"
                ),
            ),
            (
                whole.value() > 1.4 && whole.difference() > NOISE,
                format!(
                    "High total RSS: the process takes much more memory than is in use. The \
                     items below say where. (RSS / used: {:.2})",
                    whole.value()
                ),
            ),
            (
                inside.value() > 1.1 && inside.difference() > NOISE,
                format!(
                    "High allocator fragmentation: pages are only partly in use, as after many \
                     values were deleted or changed their size. (active / used: {:.2})",
                    inside.value()
                ),
            ),
            (
                kept.value() > 1.1 && kept.difference() > NOISE,
                format!(
                    "High allocator RSS overhead: the allocator keeps empty pages, usually after \
                     a peak. MEMORY PURGE releases them. (kept / active: {:.2})",
                    kept.value()
                ),
            ),
            (
                rss_overhead.value() > 1.1 && rss_overhead.difference() > NOISE,
                format!(
                    "High process RSS overhead: memory is in use outside the allocator. (RSS / \
                     kept: {:.2})",
                    rss_overhead.value()
                ),
            ),
            (
                each(self.replicas) > 10 << 20,
                String::from(
                    "Big replica buffers: more than 10 MB wait for each replica. It reads too \
                     slowly, or the network is too slow for what is written.",
                ),
            ),
            (
                each(self.clients) > 200 << 10,
                String::from(
                    "Big client buffers: clients take more than 200 KB each. They send long \
                     requests, or do not read their replies; CLIENT LIST shows which (omem, qbuf).",
                ),
            ),
        ];
        found.into_iter().filter(|(is, _)| *is).map(|(_, text)| text).collect()
    }
}
