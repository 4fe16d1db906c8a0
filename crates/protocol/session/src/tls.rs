//! The TLS state of a server or Sentinel: which certificates are loaded, and when to reload them.
//!
//! The driver reads the files and does the encryption.

use machine::{
    AnyMessage, Instant, Level, Now, Out, Span, Ticket, TlsInfo, TlsLoaded, TlsSettings,
};
use std::collections::BTreeMap;
use std::fmt::Display;

/// `tls-auth-clients-user`: the name in a client's certificate that selects its ACL user.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CertificateUser {
    /// None: a certificate does not authenticate.
    #[default]
    Off,
    /// The common name.
    CommonName,
    /// The first URI that names an enabled user.
    Uri,
}

/// A warning is logged when a certificate that expires within this many seconds is loaded.
const EXPIRY_WARNING_S: i64 = 7 * 86_400;

/// The loaded certificates, and the loads in progress. `R` is the request that waits for a load.
#[derive(Clone, Debug)]
pub struct Certificates<R> {
    info: TlsInfo,
    /// What the last load was asked to use, unless a request's load failed.
    attempted: Option<TlsSettings>,
    loading: BTreeMap<Ticket, (TlsSettings, Option<R>)>,
    /// When `tls-auto-reload-interval` last started a load.
    reloaded: Option<Instant>,
}

impl<R> Default for Certificates<R> {
    fn default() -> Self {
        let loading = BTreeMap::new();
        Certificates { info: TlsInfo::default(), attempted: None, loading, reloaded: None }
    }
}

impl<R> Certificates<R> {
    /// The state after a load at startup.
    pub fn loaded(settings: TlsSettings, info: TlsInfo) -> Self {
        Certificates { info, attempted: Some(settings), ..Self::default() }
    }

    /// Starts a load for a request.
    pub fn load(&mut self, settings: TlsSettings, request: R, out: &mut Out) {
        self.loading.insert(out.load_tls(settings.clone()), (settings, Some(request)));
    }

    /// Starts a load if `interval_s` has passed, or if other settings than these are in use, as
    /// after a CONFIG SET that failed in a later step.
    pub fn refresh(&mut self, settings: TlsSettings, interval_s: u64, now: Instant, out: &mut Out) {
        let since = now.since(*self.reloaded.get_or_insert(now));
        let is_due = interval_s > 0 && since >= Span::secs(interval_s);
        if self.loading.is_empty() && (is_due || self.attempted.as_ref() != Some(&settings)) {
            self.reloaded = Some(now);
            self.loading.insert(out.load_tls(settings.clone()), (settings, None));
        }
    }

    /// Whether a job is one of these loads.
    pub fn awaits(&self, ticket: Ticket) -> bool {
        self.loading.contains_key(&ticket)
    }

    /// Handles a finished load. Returns its request, and whether the load succeeded.
    pub fn finish(
        &mut self,
        ticket: Ticket,
        result: AnyMessage,
        now: Now,
        out: &mut Out,
    ) -> Option<(R, bool)> {
        let (settings, request) = self.loading.remove(&ticket)?;
        let loaded = *result.downcast::<TlsLoaded>().ok()?;
        let succeeded = loaded.is_ok();
        if succeeded || request.is_none() {
            self.attempted = Some(settings);
        }
        match loaded {
            Ok(info) if info == self.info => {}
            Ok(info) => {
                self.info = info;
                out.log(Level::Notice, format_args!("Loaded new TLS certificates"));
                self.log_warnings(now, out);
            }
            Err(why) => out.log(
                Level::Warning,
                format_args!("Failed to configure TLS: {why}. Keeping the previous configuration"),
            ),
        }
        Some((request?, succeeded))
    }

    /// The requests that wait for a load.
    pub fn requests_mut(&mut self) -> impl Iterator<Item = &mut R> {
        self.loading.values_mut().filter_map(|(_, request)| request.as_mut())
    }

    /// Logs the certificates that have expired, soon will, or have other problems.
    pub fn log_warnings(&self, now: Now, out: &mut Out) {
        self.info.warnings.iter().for_each(|text| out.log(Level::Warning, format_args!("{text}")));
        for (name, certificate) in self.named(now) {
            let Some((serial, left)) = certificate.filter(|(_, left)| *left < EXPIRY_WARNING_S)
            else {
                continue;
            };
            let when = match left {
                ..=0 => String::from("has expired"),
                _ => format!("expires in {} hours", left / 3600),
            };
            let text = format_args!("The TLS {name} certificate {serial} {when}: replace it");
            out.log(Level::Warning, text);
        }
    }

    /// Reports Valkey's INFO fields.
    pub fn info(&self, now: Now, field: &mut dyn FnMut(&str, &dyn Display)) {
        for (name, certificate) in self.named(now) {
            let (serial, left) = certificate.unwrap_or(("none", 0));
            let name = name.to_ascii_lowercase();
            field(&format!("tls_{name}_cert_serial"), &serial);
            field(&format!("tls_{name}_cert_expires_in_seconds"), &left.max(0));
        }
    }

    /// Each certificate's serial number and remaining seconds.
    fn named(&self, now: Now) -> [(&'static str, Option<(&str, i64)>); 3] {
        let TlsInfo { server, client, ca, .. } = &self.info;
        [("server", server), ("client", client), ("CA", ca)].map(|(name, certificate)| {
            let left = |not_after_s: i64| not_after_s.saturating_sub_unsigned(now.wall.secs());
            (name, certificate.as_ref().map(|info| (info.serial.as_str(), left(info.not_after_s))))
        })
    }
}
