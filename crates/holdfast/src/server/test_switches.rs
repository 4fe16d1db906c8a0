//! Settings that only test suites use. A release build has none of them.

/// Lets a test suite run all its servers with I/O threads, whatever their configuration.
pub(super) fn least_io_threads() -> usize {
    let count = cfg!(debug_assertions).then(|| std::env::var("HOLDFAST_TEST_IO_THREADS").ok());
    count.flatten().and_then(|text| text.parse::<u8>().ok()).map_or(1, usize::from)
}
