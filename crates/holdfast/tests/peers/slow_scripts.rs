//! Signals during an endless script.

use crate::support::slow_scripts::begin;
use rustix::process::Signal;
use testkit::Program;

#[test]
fn signals_stop_a_server_in_an_endless_script() {
    for program in [Program::Holdfast, Program::Redis] {
        let mut server = program.start();
        let mut client = server.client();
        begin(&server, &mut client);
        server.process.signal(Signal::TERM);
        // The server exits when the script ends, unless the shutdown is forced.
        server.dir.wait_for_log("Received SIGTERM scheduling shutdown");
        assert!(server.process.exit_status().is_none());
        server.process.signal(Signal::INT);
        assert_eq!(server.process.wait().code(), Some(1), "{program:?}");
        assert!(server.dir.log().contains("You insist... exiting now."));
    }
}
