//! Translates OpenSSL's protocol names and cipher strings to what rustls supports.

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{self, cipher_suite as suite};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

/// A suite, its OpenSSL name, and the aliases that select it in addition to [`COMMON_ALIASES`].
type Cipher = (SupportedCipherSuite, &'static str, &'static str);

const COMMON_ALIASES: &str = "ALL DEFAULT HIGH TLSv1.2 ECDH ECDHE EECDH kECDHE kEECDH";

/// The TLS 1.2 suites, in OpenSSL's order of preference.
fn tls12_ciphers() -> [Cipher; 6] {
    [
        (
            suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
            "ECDHE-ECDSA-AES256-GCM-SHA384",
            "aECDSA ECDSA AES AES256 AESGCM",
        ),
        (
            suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
            "ECDHE-RSA-AES256-GCM-SHA384",
            "aRSA AES AES256 AESGCM",
        ),
        (
            suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
            "ECDHE-ECDSA-CHACHA20-POLY1305",
            "aECDSA ECDSA CHACHA20",
        ),
        (
            suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
            "ECDHE-RSA-CHACHA20-POLY1305",
            "aRSA CHACHA20",
        ),
        (
            suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
            "ECDHE-ECDSA-AES128-GCM-SHA256",
            "aECDSA ECDSA AES AES128 AESGCM",
        ),
        (
            suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
            "ECDHE-RSA-AES128-GCM-SHA256",
            "aRSA AES AES128 AESGCM",
        ),
    ]
}

fn tls13_ciphers() -> [Cipher; 3] {
    [
        (suite::TLS13_AES_256_GCM_SHA384, "TLS_AES_256_GCM_SHA384", ""),
        (suite::TLS13_CHACHA20_POLY1305_SHA256, "TLS_CHACHA20_POLY1305_SHA256", ""),
        (suite::TLS13_AES_128_GCM_SHA256, "TLS_AES_128_GCM_SHA256", ""),
    ]
}

/// The cryptography, with all its suites.
pub(crate) fn provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}

/// The enabled protocol versions and suites.
pub(crate) struct Algorithms {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
}

impl Algorithms {
    /// Reads `tls-protocols`, `tls-ciphers` and `tls-ciphersuites`. Empty means the default.
    pub(crate) fn parse(protocols: &str, ciphers: &str, suites: &str) -> Result<Self, String> {
        let versions = parse_protocols(protocols)?;
        let mut cipher_suites = Vec::new();
        let mut enable = |what, text, chosen: Vec<Cipher>, all: &[Cipher]| {
            if chosen.is_empty() {
                let names = all.iter().map(|cipher| cipher.1).collect::<Vec<_>>().join(":");
                return Err(format!("Failed to configure {what}: {text}: use one of {names}"));
            }
            cipher_suites.extend(chosen.iter().map(|cipher| cipher.0));
            Ok(())
        };
        if versions.contains(&&TLS13) {
            enable("ciphersuites", suites, select_tls13(suites), &tls13_ciphers())?;
        }
        if versions.contains(&&TLS12) {
            enable("ciphers", ciphers, select_tls12(ciphers), &tls12_ciphers())?;
        }
        Ok(Algorithms {
            provider: Arc::new(CryptoProvider { cipher_suites, ..provider() }),
            versions,
        })
    }
}

fn parse_protocols(text: &str) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    if text.trim().is_empty() {
        return Ok(vec![&TLS13, &TLS12]);
    }
    let mut versions = Vec::new();
    for word in text.split_whitespace() {
        match word.to_ascii_lowercase().as_str() {
            "tlsv1.3" => versions.push(&TLS13),
            "tlsv1.2" => versions.push(&TLS12),
            "tlsv1" | "tlsv1.1" => {}
            _ => {
                let advice = "Use a combination of 'TLSv1.2' and 'TLSv1.3'.";
                return Err(format!("Invalid tls-protocols specified. {advice}"));
            }
        }
    }
    if versions.is_empty() {
        return Err("TLSv1 and TLSv1.1 are not supported: add TLSv1.2 to tls-protocols".into());
    }
    Ok(versions)
}

fn select_tls13(text: &str) -> Vec<Cipher> {
    if text.is_empty() {
        return tls13_ciphers().into();
    }
    let find = |name: &str| tls13_ciphers().into_iter().find(|cipher| cipher.1 == name.trim());
    text.split(':').filter_map(find).collect()
}

/// Evaluates a cipher string as in openssl-ciphers(1). An unknown name selects nothing.
fn select_tls12(text: &str) -> Vec<Cipher> {
    let (mut available, mut chosen) = (Vec::from(tls12_ciphers()), Vec::<Cipher>::new());
    for rule in if text.is_empty() { "DEFAULT" } else { text }.split([':', ',', ' ', ';']) {
        // A command such as `@SECLEVEL=2` may follow a name without a separator.
        let (rule, command) = rule.split_once('@').unwrap_or((rule, ""));
        let names = rule.trim_start_matches(['!', '-', '+']);
        let matches = |(_, own, aliases): &Cipher| {
            let known = || aliases.split(' ').chain(COMMON_ALIASES.split(' ')).chain([*own]);
            names.split('+').all(|name| known().any(|alias| alias == name))
        };
        match rule.chars().next() {
            Some('!') => [&mut available, &mut chosen]
                .into_iter()
                .for_each(|list| list.retain(|cipher| !matches(cipher))),
            Some('-') => chosen.retain(|cipher| !matches(cipher)),
            Some('+') => chosen.sort_by_key(matches),
            _ => {
                let is_new = |cipher: &Cipher| chosen.iter().all(|other| other.1 != cipher.1);
                let added: Vec<_> =
                    available.iter().copied().filter(matches).filter(is_new).collect();
                chosen.extend(added);
            }
        }
        if command == "STRENGTH" {
            chosen.sort_by_key(|cipher| cipher.1.contains("AES128"));
        }
    }
    chosen
}
