//! `holdfast up --lossless` for a manual cluster or Sentinels: it turns the servers into a
//! deployment, which they remember in their directories.

use super::access::Access;
use super::deployment::NAME;
use super::{HOST, Options, data_dir};
use crate::lossless::{Conversion, Settings};
use client::info::Info;
use survey::lossless::Status;
use survey::{Kind, name};

/// The directives that the mode adds. Without them, killing all servers would lose every copy.
pub(super) fn directives(options: &Options) -> &'static [&'static str] {
    let is_needed = options.lossless || data_dir::has_lossless_state(&options.dir);
    if is_needed { &["--appendfsync", "always"] } else { &[] }
}

/// Turns the servers that the process on `port` leads to into a deployment, if `--lossless` is
/// given, or if an earlier release has left them in lossless mode without one.
pub(super) fn enable(options: &Options, port: u16, access: &Access) -> Result<(), String> {
    if !options.lossless && !data_dir::has_lossless_state(&options.dir) {
        return Ok(());
    }
    // The warnings are about missing configuration files, which are intended.
    let access = survey::Access::new(&access.connector, None);
    let conversion = Conversion::new(&(HOST.into(), port), &access, &|_| {});
    let found = &conversion.deployment;
    let has_replicas = found.serving().all(|shard| !shard.replicas.is_empty());
    let is_lossless = found.serving().any(|shard| found.lossless(shard).is_some());
    let is_wanted = options.lossless || is_lossless && has_replicas;
    if !is_wanted {
        return Ok(());
    }
    println!("Enabling lossless mode...");
    let is_named = found.kind == Kind::Sentinel || found.is_declared();
    let settings = Settings { name: (!is_named).then(|| NAME.into()), ..Settings::default() };
    conversion.enable(&settings).map_err(|error| error.to_string())
}

/// Prints the witnesses, if the server on `port` is in lossless mode.
pub(super) fn show(port: u16, access: &Access) {
    let info = access.connector.query_text((HOST, port), &["INFO", "replication"]);
    if let Some(status) = info.ok().and_then(|text| Status::read(&Info(text))).filter(Status::is_on)
    {
        let witnesses = Vec::from_iter(status.witness_addresses().iter().map(name)).join(" ");
        println!("Lossless mode is on, with the witnesses {witnesses}.");
    }
}
