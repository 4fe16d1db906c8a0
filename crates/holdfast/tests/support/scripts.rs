//! Fixtures for the tests in the modules named `scripts`.

use testkit::client::Client;

pub(crate) fn eval(client: &mut Client, text: &str, keys: &[&str]) -> String {
    let count = keys.len().to_string();
    client.call(&[&["EVAL", text, &count], keys].concat())
}
