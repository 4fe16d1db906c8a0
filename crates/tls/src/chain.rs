//! Verifies a peer's certificate chain by OpenSSL's rules.
//!
//! webpki implements the rules of the public web. It rejects much that `openssl req` and
//! `openssl x509` produce by default: version 1 certificates, and a CA certificate used as a leaf.

use crate::certificate::{Certificate, common_name};
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};

/// The most certificates that a peer may send in addition to its own.
const MAX_INTERMEDIATES: usize = 10;
/// The most signatures checked for one chain, which bounds the search for a path.
const MAX_SIGNATURES: u32 = 32;
pub(crate) const UNSUPPORTED_SIGNATURE: &str = "has an unsupported signature algorithm; sign it \
    with SHA-256, SHA-384 or SHA-512, and for RSA-PSS with rsa_pss_saltlen:digest";
const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_ENCIPHERMENT: u8 = 0x20;
const KEY_AGREEMENT: u8 = 0x08;
const KEY_CERT_SIGN: u8 = 0x04;

/// The side of a connection that a certificate authenticates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

/// Why a chain was rejected.
#[derive(Clone, Debug)]
pub(crate) struct Rejection {
    /// Selects the alert that the peer receives.
    pub(crate) kind: CertificateError,
    pub(crate) reason: String,
}

type Verdict = Result<(), Rejection>;

/// The inputs of one verification.
pub(crate) struct Policy<'a> {
    pub(crate) trusted: &'a [CertificateDer<'a>],
    pub(crate) algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
    pub(crate) role: Role,
    pub(crate) now: UnixTime,
}

/// A depth-first search for a path from the leaf to a trusted certificate.
struct Search<'a> {
    policy: &'a Policy<'a>,
    /// The possible issuers, the trusted ones first, and whether each is trusted.
    issuers: &'a [(Certificate<'a>, bool)],
    /// The path so far, starting with the leaf.
    path: Vec<&'a Certificate<'a>>,
    signatures_left: u32,
}

impl Policy<'_> {
    /// Checks that `leaf` is valid for the role, and is trusted or issued by a trusted CA.
    pub(crate) fn verify(&self, leaf: &[u8], intermediates: &[CertificateDer<'_>]) -> Verdict {
        let malformed =
            |reason: &str| Rejection { kind: CertificateError::BadEncoding, reason: reason.into() };
        if intermediates.len() > MAX_INTERMEDIATES {
            return Err(malformed("the certificate chain is too long"));
        }
        let leaf = Certificate::parse(leaf).ok_or_else(|| malformed("malformed certificate"))?;
        self.check_leaf(&leaf)?;
        if self.trusted.iter().any(|trusted| **trusted == *leaf.der) {
            return Ok(());
        }
        let trusted = self.trusted.iter().map(|der| (der, true));
        let issuers: Vec<_> = trusted
            .chain(intermediates.iter().map(|der| (der, false)))
            .filter_map(|(der, is_trusted)| Some((Certificate::parse(der)?, is_trusted)))
            .collect();
        let path = vec![&leaf];
        Search { policy: self, issuers: &issuers, path, signatures_left: MAX_SIGNATURES }.extend()
    }

    fn check_leaf(&self, leaf: &Certificate<'_>) -> Verdict {
        self.check_validity(leaf)?;
        let (usages, netscape_type) = match self.role {
            Role::Server => (DIGITAL_SIGNATURE | KEY_ENCIPHERMENT | KEY_AGREEMENT, 0x40),
            Role::Client => (DIGITAL_SIGNATURE | KEY_AGREEMENT, 0x80),
        };
        if leaf.extensions.key_usage.is_some_and(|usage| usage & usages == 0) {
            return self.reject_purpose(leaf, "keyUsage");
        }
        if leaf.extensions.netscape_type.is_some_and(|types| types & netscape_type == 0) {
            return self.reject_purpose(leaf, "nsCertType");
        }
        Ok(())
    }

    /// The checks that apply to every certificate of a path.
    fn check_validity(&self, certificate: &Certificate<'_>) -> Verdict {
        let now_s = i64::try_from(self.now.as_secs()).unwrap_or(i64::MAX);
        if now_s > certificate.not_after_s {
            let reason = format!("expired {} s ago", now_s - certificate.not_after_s);
            return reject(CertificateError::Expired, certificate, &reason);
        }
        if now_s < certificate.not_before_s {
            let wait_s = certificate.not_before_s - now_s;
            let reason = format!("is not valid for another {wait_s} s; check the clocks");
            return reject(CertificateError::NotValidYet, certificate, &reason);
        }
        if certificate.extensions.has_unknown_critical {
            let kind = CertificateError::UnhandledCriticalExtension;
            return reject(kind, certificate, "has an unsupported critical extension");
        }
        // id-kp-serverAuth or id-kp-clientAuth.
        let purpose = [0x2b, 6, 1, 5, 5, 7, 3, if self.role == Role::Server { 1 } else { 2 }];
        match &certificate.extensions.extended_key_usage {
            Some(purposes) if !purposes.contains(&&purpose[..]) => {
                self.reject_purpose(certificate, "extendedKeyUsage")
            }
            _ => Ok(()),
        }
    }

    fn reject_purpose(&self, certificate: &Certificate<'_>, extension: &str) -> Verdict {
        let role = if self.role == Role::Server { "server" } else { "client" };
        let reason = format!("may not be used by a {role}: its {extension} forbids it");
        reject(CertificateError::InvalidPurpose, certificate, &reason)
    }
}

impl Search<'_> {
    /// Tries each issuer of the path's last certificate.
    fn extend(&mut self) -> Verdict {
        let last = self.path[self.path.len() - 1];
        let mut first_failure = None;
        for (issuer, is_trusted) in self.issuers {
            if issuer.subject != last.issuer || self.path.iter().any(|c| c.der == issuer.der) {
                continue;
            }
            let mut verdict = self.check_signature(last, issuer);
            verdict = verdict.and_then(|()| self.check_issuer(issuer, *is_trusted));
            if verdict.is_ok() {
                self.path.push(issuer);
                verdict = if *is_trusted { self.check_name_constraints() } else { self.extend() };
                self.path.pop();
            }
            let Err(failure) = verdict else { return Ok(()) };
            first_failure.get_or_insert(failure);
        }
        let reason = format!("is issued by {}, which is not a trusted CA", describe(last.issuer));
        first_failure.map_or_else(|| reject(CertificateError::UnknownIssuer, last, &reason), Err)
    }

    fn check_signature(&mut self, subject: &Certificate<'_>, issuer: &Certificate<'_>) -> Verdict {
        let kind = CertificateError::BadSignature;
        if self.signatures_left == 0 {
            return reject(kind, subject, "has too many possible issuers");
        }
        self.signatures_left -= 1;
        let algorithm = self.policy.algorithms.iter().find(|algorithm| {
            *algorithm.signature_alg_id() == *subject.signature_algorithm
                && *algorithm.public_key_alg_id() == *issuer.key_algorithm
        });
        let reason = match algorithm {
            Some(found) if issuer.has_signed(*found, subject.signed, subject.signature) => {
                return Ok(());
            }
            Some(_) => {
                "is not signed by the CA of that issuer name, or that CA's RSA key has fewer than \
                 2048 bits"
            }
            None => UNSUPPORTED_SIGNATURE,
        };
        reject(kind, subject, reason)
    }

    fn check_issuer(&self, issuer: &Certificate<'_>, is_trusted: bool) -> Verdict {
        self.policy.check_validity(issuer)?;
        let extensions = &issuer.extensions;
        // A root may lack basicConstraints. Otherwise any version 1 leaf could issue certificates.
        let is_root = is_trusted && issuer.subject == issuer.issuer;
        let is_legacy_ca = is_root && (issuer.is_v1 || extensions.key_usage.is_some());
        let kind = CertificateError::UnknownIssuer;
        if !extensions.is_ca.unwrap_or(is_legacy_ca) {
            return reject(kind, issuer, "is not a CA: it lacks basicConstraints CA:TRUE");
        }
        if extensions.key_usage.is_some_and(|usage| usage & KEY_CERT_SIGN == 0) {
            return reject(kind, issuer, "is not a CA: its keyUsage lacks keyCertSign");
        }
        let below = self.path[1..].iter().filter(|ca| ca.subject != ca.issuer).count();
        if extensions.max_path_len.is_some_and(|max| below > max) {
            return reject(kind, issuer, "allows fewer intermediate CAs than the chain has");
        }
        Ok(())
    }

    /// Has webpki verify a complete path that contains name constraints.
    fn check_name_constraints(&self) -> Verdict {
        let Some(ca) = self.path[1..].iter().find(|ca| ca.extensions.has_name_constraints) else {
            return Ok(());
        };
        let Policy { algorithms, role, now, .. } = *self.policy;
        let path: Vec<CertificateDer<'_>> = self.path.iter().map(|c| c.der.into()).collect();
        let verify = || {
            let roots = [webpki::anchor_from_trusted_cert(&path[path.len() - 1])?];
            let usage = match role {
                Role::Server => webpki::KeyUsage::server_auth(),
                Role::Client => webpki::KeyUsage::client_auth(),
            };
            let (leaf, between) = (webpki::EndEntityCert::try_from(&path[0])?, &path[1..]);
            leaf.verify_for_usage(algorithms, &roots, between, now, usage, None, None).map(drop)
        };
        verify().or_else(|error: webpki::Error| {
            let reason = format!("has name constraints that the chain fails: {error}");
            reject(CertificateError::ApplicationVerificationFailure, ca, &reason)
        })
    }
}

fn reject(kind: CertificateError, certificate: &Certificate<'_>, reason: &str) -> Verdict {
    Err(Rejection {
        kind,
        reason: format!("certificate {} {reason}", describe(certificate.subject)),
    })
}

/// A name for a log line. It comes from the peer, so it is shortened and escaped.
fn describe(name: &[u8]) -> String {
    let name = common_name(name).unwrap_or_default();
    format!("\"CN={}\"", name.chars().take(64).flat_map(char::escape_debug).collect::<String>())
}
