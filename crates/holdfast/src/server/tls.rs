//! Loads the TLS files at startup.

use config::Config;
use driver::TlsContext;
use machine::TlsInfo;

/// Returns the context for all drivers of the process, and its certificates if TLS is in use.
pub(super) fn load(config: &Config) -> Result<(TlsContext, Option<TlsInfo>), String> {
    config.tls.check()?;
    let context = TlsContext::default();
    let info = config.tls.settings().map(|settings| context.load(&settings)).transpose();
    Ok((context, info.map_err(|why| format!("Failed to configure TLS: {why}"))?))
}
