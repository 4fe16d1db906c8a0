//! `holdfast up --lossless`. The servers keep the mode in their directories.

use super::access::Access;
use super::{HOST, Options, data_dir};
use crate::lossless::{Manager, Settings, witnesses};
use client::info::Info;
use survey::lossless::Status;

/// The directives that the mode adds. Without them, killing all servers would lose every copy.
pub(super) fn directives(options: &Options) -> &'static [&'static str] {
    let is_needed = options.lossless || data_dir::has_lossless_state(&options.dir);
    if is_needed { &["--appendfsync", "always"] } else { &[] }
}

/// Enables lossless mode in the deployment that has a process on `port`, if `--lossless` is given.
pub(super) fn enable(options: &Options, port: u16, access: &Access) -> Result<(), String> {
    if !options.lossless {
        return Ok(());
    }
    println!("Enabling lossless mode...");
    // The warnings are about a single host and missing configuration files, which are intended.
    let access = survey::Access::new(&access.connector, None);
    let manager = Manager::new(&(HOST.into(), port), &access, &|_| {});
    manager.enable(&Settings::default()).map_err(|error| error.to_string())
}

/// Prints the witnesses, if the server on `port` is in lossless mode.
pub(super) fn show(port: u16, access: &Access) {
    let info = access.connector.query_text((HOST, port), &["INFO", "replication"]);
    if let Some(status) = info.ok().and_then(|text| Status::read(&Info(text))).filter(Status::is_on)
    {
        let witnesses = witnesses::text(&status.witness_addresses());
        println!("Lossless mode is on, with the witnesses {witnesses}.");
    }
}
