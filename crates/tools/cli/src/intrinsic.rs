//! `--intrinsic-latency`: measures the host's scheduling latency.

use client::reason;
use signal_hook::consts::SIGINT;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Runs the measurement for `seconds`.
pub(super) fn measure(seconds: u64) -> Result<(), String> {
    let stop = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGINT, Arc::clone(&stop)).map_err(|error| reason(&error))?;
    let (began, time) = (Instant::now(), Duration::from_secs(seconds));
    let (mut runs, mut most) = (0u64, 0);
    while runs == 0 || (began.elapsed() <= time && !stop.load(Relaxed)) {
        let run = Instant::now();
        std::hint::black_box(some_work());
        let took = run.elapsed().as_micros();
        runs += 1;
        if took > most {
            most = took;
            println!("Max latency so far: {most} microseconds.");
        }
    }
    let mean = began.elapsed().as_secs_f64() * 1e6 / runs.max(1) as f64;
    println!(
        "\n{runs} total runs (avg latency: {mean:.4} microseconds / {:.2} nanoseconds per run).",
        mean * 1e3
    );
    println!("Worst run took {:.0}x longer than the average latency.", most as f64 / mean);
    Ok(())
}

/// Takes less than a microsecond and makes no system calls.
fn some_work() -> u64 {
    (0..100u64).fold(1, |sum, n| std::hint::black_box(sum.rotate_left(5) ^ n))
}
