//! Shows the lossless mode of the servers that `up` has started.

use super::HOST;
use super::access::Access;
use client::info::Info;
use survey::lossless::Status;
use survey::name;

/// Prints the witnesses, if the server on `port` is in lossless mode.
pub(super) fn show(port: u16, access: &Access) {
    let info = access.connector.query_text((HOST, port), &["INFO", "replication"]);
    if let Some(status) = info.ok().and_then(|text| Status::read(&Info(text))).filter(Status::is_on)
    {
        let witnesses = Vec::from_iter(status.witness_addresses().iter().map(name)).join(" ");
        println!("Lossless mode is on, with the witnesses {witnesses}.");
    }
}
