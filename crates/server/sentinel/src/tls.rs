//! A Sentinel's use of TLS. It has no CONFIG SET, so only `tls-auto-reload-interval` reloads files.

use crate::ServerConfig;
use machine::{Instant, Out, TlsInfo, TlsSettings};
use session::tls::Certificates;

/// The TLS directives and the loaded certificates.
#[derive(Clone, Debug)]
pub struct Tls {
    settings: TlsSettings,
    /// `tls-replication`.
    replication: bool,
    /// `tls-auto-reload-interval`, in seconds.
    reload_interval: u64,
    pub(crate) certificates: Certificates<()>,
}

impl Tls {
    /// The state after the driver has loaded `settings`.
    pub fn new(
        settings: TlsSettings,
        info: TlsInfo,
        replication: bool,
        reload_interval: u64,
    ) -> Self {
        let certificates = Certificates::loaded(settings.clone(), info);
        Tls { settings, replication, reload_interval, certificates }
    }

    /// Reloads the files when that is due.
    pub(crate) fn refresh(&mut self, now: Instant, out: &mut Out) {
        self.certificates.refresh(self.settings.clone(), self.reload_interval, now, out);
    }
}

impl ServerConfig {
    /// Whether connections to servers and peer Sentinels use TLS.
    pub(crate) fn connects_with_tls(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.replication)
    }
}
