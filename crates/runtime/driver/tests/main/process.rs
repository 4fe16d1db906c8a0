//! Signals, process metrics and resource limits of a real process.

use crate::Script;
use driver::{Allocator, Driver, Options};
use machine::{Action, Event, Out, Signal};

/// Sends SIGTERM to its own process after two metrics reports, and exits when it arrives.
fn terminates_itself() -> impl FnMut(Event<'_>, &mut Out) {
    let mut reports = 0;
    move |event, out| match event {
        Event::ProcessMetrics(vitals) => {
            assert_eq!(vitals.pid, std::process::id());
            assert!(vitals.memory_resident > 100_000);
            assert!(vitals.capacity.host > vitals.memory_resident);
            assert!(vitals.os.starts_with("Linux ") || !cfg!(target_os = "linux"));
            let memory = [vitals.memory_allocated, vitals.memory_active, vitals.memory_kept];
            assert_eq!(memory, [7, 8, 9]);
            assert_eq!(out.memory(), Some(7));
            reports += 1;
            // The second report comes from the periodic timer.
            if reports == 2 {
                let own = rustix::process::getpid();
                rustix::process::kill_process(own, rustix::process::Signal::TERM)
                    .expect("a signal to ourselves");
            }
        }
        Event::Signal(signal) => {
            assert_eq!(signal, Signal::Terminate);
            out.act(Action::Exit { status: 3 });
        }
        _ => {}
    }
}

#[test]
fn process_metrics_arrive_every_second_and_signals_are_delivered() {
    let _alone = crate::run_alone();
    let allocator =
        Allocator { report: || [7, 8, 9], allocated: || 7, purge: || {}, set_thread_cache: |_| {} };
    let options = Options { signals: true, memory: Some(allocator), ..Options::default() };
    let mut driver = Driver::new(Script(terminates_itself(), None), options).expect("a driver");
    assert_eq!(driver.run().expect("a run"), 3);
}

#[test]
fn the_limit_of_open_files_is_raised_within_reason() {
    let _alone = crate::run_alone();
    let before = driver::raise_open_files(64).expect("a limit");
    assert!(before >= 64);
    assert!(driver::raise_open_files(before).expect("a limit") >= before);
}
