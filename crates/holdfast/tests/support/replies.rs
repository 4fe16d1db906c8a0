//! Fixtures for the tests in the modules named `replies`.

use testkit::client::Client;

pub(crate) fn eval(client: &mut Client, script: &str) -> String {
    client.call(&["EVAL", script, "0"])
}
