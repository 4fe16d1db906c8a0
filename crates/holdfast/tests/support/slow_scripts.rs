//! Fixtures for the tests in the modules named `slow_scripts`.

use testkit::client::{Client, request};
use testkit::{Server, wait_until};

/// An endless script that logs when it starts.
pub(crate) const ENDLESS: &str = "redis.log(redis.LOG_WARNING, 'it runs') while true do end";

/// Begins a script that never ends, and waits until it runs.
pub(crate) fn begin(server: &Server, client: &mut Client) {
    let runs = || server.dir.log().matches("it runs").count();
    let before = runs();
    client.send(&request(&["EVAL", ENDLESS, "0"]));
    wait_until("the script runs", || runs() > before);
}
