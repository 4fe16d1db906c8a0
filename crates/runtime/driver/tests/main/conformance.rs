//! The conformance suite of crate `machine`, on real sockets and files.

use driver::{Driver, Mailboxes, Options, TlsContext};
use machine::conformance::{CASES, Outcome, OverTls, Rig, run};
use machine::{Address, Machine};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use std::thread;

/// Each machine on a driver and a thread of its own, with this number of I/O threads.
struct Threads(TlsContext, usize);

const IO_THREADS: [usize; 3] = [1, 2, 4];

impl Rig for Threads {
    fn ip(&self, _: usize) -> IpAddr {
        Ipv4Addr::LOCALHOST.into()
    }

    fn run(&mut self, machines: Vec<Box<dyn Machine + Send>>) -> Vec<Outcome> {
        let post = Mailboxes::new();
        let threads = machines.into_iter().zip(0..).map(|(machine, index)| {
            let (post, setup) = (post.clone(), (self.0.clone(), self.1));
            thread::spawn(move || run_one(machine, Address(index), post, setup))
        });
        let threads: Vec<_> = threads.collect();
        threads.into_iter().map(|thread| thread.join().expect("no driver panics")).collect()
    }
}

fn run_one(
    machine: Box<dyn Machine + Send>,
    address: Address,
    post: Mailboxes,
    (tls, io_threads): (TlsContext, usize),
) -> Outcome {
    let directory = tempfile::tempdir().expect("a directory");
    let log = Arc::new(Mutex::new(Vec::new()));
    let sink = log.clone();
    let options = Options {
        log: Box::new(move |_, text| sink.lock().expect("no writer panics").push(text.to_owned())),
        mailboxes: post,
        address,
        tls,
        io_threads,
        dir: Some(directory.path().into()),
        ..Options::default()
    };
    let status = Driver::new(machine, options).and_then(|mut driver| driver.run());
    let log = log.lock().expect("no writer panics").clone();
    Outcome { status: status.ok(), log }
}

#[test]
fn the_driver_passes_the_conformance_suite() {
    let _alone = crate::run_alone();
    for case in CASES {
        for io_threads in IO_THREADS {
            run(case, &mut Threads(TlsContext::default(), io_threads));
        }
    }
}

#[test]
fn the_driver_passes_the_conformance_suite_over_tls() {
    let _alone = crate::run_alone();
    let (dir, context) = (tempfile::tempdir().expect("a directory"), TlsContext::default());
    context.load(&crate::tls_links::settings(dir.path(), "node")).expect("valid certificates");
    for case in CASES {
        for io_threads in IO_THREADS {
            run(case, &mut OverTls(Threads(context.clone(), io_threads)));
        }
    }
}
