//! Session tickets that expire after `tls-session-cache-timeout`.
//!
//! The client stores the ticket, so resumption costs the server no memory.

use rustls::pki_types::UnixTime;
use rustls::server::ProducesTickets;
use std::sync::Arc;

/// The longest that rustls keeps a ticket key.
const MAX_LIFETIME_S: u32 = 6 * 3600;

/// Encrypts the time of issue along with each ticket.
#[derive(Debug)]
pub(crate) struct ExpiringTickets {
    inner: Arc<dyn ProducesTickets>,
    lifetime_s: u32,
}

impl ExpiringTickets {
    pub(crate) fn new(lifetime_s: u32) -> Result<Self, rustls::Error> {
        let inner = rustls::crypto::aws_lc_rs::Ticketer::new()?;
        Ok(ExpiringTickets { inner, lifetime_s: lifetime_s.min(MAX_LIFETIME_S) })
    }
}

impl ProducesTickets for ExpiringTickets {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        self.lifetime_s
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        self.inner.encrypt(&[&UnixTime::now().as_secs().to_be_bytes(), session].concat())
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        let plaintext = self.inner.decrypt(ticket)?;
        let (issued, session) = plaintext.split_first_chunk()?;
        let age_s = UnixTime::now().as_secs().checked_sub(u64::from_be_bytes(*issued))?;
        (age_s < u64::from(self.lifetime_s)).then(|| session.to_vec())
    }
}
