//! Verifies a peer's certificate chain with AWS-LC, and adds the rules in which OpenSSL differs.
//!
//! webpki implements the rules of the public web. It rejects much that `openssl req` and
//! `openssl x509` produce by default: version 1 certificates, and a CA certificate used as a leaf.

use crate::x509::{self, Candidates, Certificate, Failure, Role, Trust};
use aws_lc_sys as lc;
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};

/// The most certificates that a peer may send in addition to its own.
const MAX_INTERMEDIATES: usize = 10;
/// The most paths that are tried for one chain.
const MAX_PATHS: usize = 8;
/// The strength of RSA with 2048 bits, which OpenSSL's security level 2 requires.
const MIN_KEY_STRENGTH: i32 = 112;
pub(crate) const UNSUPPORTED_SIGNATURE: &str =
    "has an unsupported signature algorithm; sign it with SHA-256, SHA-384 or SHA-512";
const NOT_SIGNED: &str =
    "is not signed by the CA of that issuer name, or that CA's keyUsage lacks keyCertSign";

/// Why a chain was rejected.
#[derive(Clone, Debug)]
pub(crate) struct Rejection {
    /// Selects the alert that the peer receives.
    pub(crate) kind: CertificateError,
    pub(crate) reason: String,
}

/// The certificates of the CA file and directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrustStore(Vec<Entry>);

#[derive(Clone, Debug)]
struct Entry {
    certificate: Certificate,
    /// By [`Role`].
    trust: [Trust; 2],
    /// Its own issuer is not in the store. Otherwise a path continues, so that the restrictions of
    /// that issuer apply.
    is_top: bool,
}

impl TrustStore {
    pub(crate) fn new(certificates: &[(Certificate, [Trust; 2])]) -> Self {
        let entry = |(certificate, trust): &(Certificate, [Trust; 2])| {
            let mut others = certificates.iter().filter(|(other, _)| other != certificate);
            let is_top = !others.any(|(other, _)| other.has_signed(certificate))
                || certificate.has_signed(certificate);
            Entry { certificate: certificate.clone(), trust: *trust, is_top }
        };
        TrustStore(certificates.iter().map(entry).collect())
    }

    pub(crate) fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.0.iter().map(|entry| &entry.certificate)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks that `leaf` is valid for the role, and is trusted or issued by a trusted CA.
    pub(crate) fn verify(
        &self,
        role: Role,
        leaf: &[u8],
        presented: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Rejection> {
        let malformed =
            |reason: &str| Rejection { kind: CertificateError::BadEncoding, reason: reason.into() };
        if presented.len() > MAX_INTERMEDIATES {
            return Err(malformed("the certificate chain is too long"));
        }
        let leaf = Certificate::parse(leaf).ok_or_else(|| malformed("malformed certificate"))?;
        let presented: Vec<_> =
            presented.iter().filter_map(|der| Certificate::parse(der)).collect();
        let mut candidates = self.candidates(role, &leaf, &presented);
        let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let mut first_rejection = None;
        // AWS-LC takes the first issuer whose name fits. While a CA is being replaced, two do.
        for _ in 0..MAX_PATHS {
            let (path, failure) = x509::verify(&leaf, &candidates, role, now_s);
            let Some(failure) = failure else { return self.check_path(role, &path) };
            let subject = path.get(failure.depth).unwrap_or(&leaf);
            first_rejection
                .get_or_insert_with(|| explain(&failure, subject, &candidates, role, now_s));
            let is_signature = failure.code == lc::X509_V_ERR_CERT_SIGNATURE_FAILURE;
            let depth = failure.depth + usize::from(is_signature);
            let Some(unfit) = path.get(depth).filter(|_| depth > 0) else { break };
            candidates.anchors.retain(|other| *other != unfit);
            candidates.intermediates.retain(|other| *other != unfit);
        }
        Err(first_rejection.expect("a path has been tried"))
    }

    fn candidates<'a>(
        &'a self,
        role: Role,
        leaf: &Certificate,
        presented: &'a [Certificate],
    ) -> Candidates<'a> {
        let mut candidates = Candidates { anchors: Vec::new(), intermediates: Vec::new() };
        for Entry { certificate, trust, is_top } in &self.0 {
            if !is_top && trust[role as usize] != Trust::Trusted {
                candidates.intermediates.push(certificate);
            } else if certificate == leaf {
                // Other self-signed certificates may have the same name.
                return Candidates { anchors: vec![certificate], intermediates: Vec::new() };
            } else {
                candidates.anchors.push(certificate);
            }
        }
        candidates.intermediates.extend(presented);
        candidates
    }

    /// The rules that AWS-LC lacks: OpenSSL's trust settings, its security level 2, and the path
    /// length of a self-issued CA.
    fn check_path(&self, role: Role, path: &[Certificate]) -> Result<(), Rejection> {
        for (depth, certificate) in path.iter().enumerate() {
            let is_rejected = |entry: &Entry| {
                entry.trust[role as usize] == Trust::Rejected && entry.certificate == *certificate
            };
            let cas_below = path[..depth].iter().skip(1).filter(|ca| !ca.names_issuer_of(ca));
            let (kind, reason) = if self.0.iter().any(is_rejected) {
                (CertificateError::UnknownIssuer, "has trust settings that exclude this use")
            } else if certificate.key_strength() < MIN_KEY_STRENGTH {
                (CertificateError::BadSignature, "has a weak key; RSA needs at least 2048 bits")
            } else if depth + 1 < path.len() && certificate.has_weak_digest() {
                (CertificateError::BadSignature, UNSUPPORTED_SIGNATURE)
            } else if certificate.max_path_len().is_some_and(|max| cas_below.count() > max) {
                (CertificateError::UnknownIssuer, PATH_TOO_LONG)
            } else {
                continue;
            };
            return Err(reject(kind, certificate, reason));
        }
        Ok(())
    }
}

const PATH_TOO_LONG: &str = "allows fewer intermediate CAs than the chain has";

/// Words a failure of AWS-LC, which concerns `subject`, for an operator.
fn explain(
    failure: &Failure,
    subject: &Certificate,
    candidates: &Candidates<'_>,
    role: Role,
    now_s: i64,
) -> Rejection {
    use CertificateError as Kind;
    let [not_before_s, not_after_s] = subject.validity_s();
    let (kind, reason) = match failure.code {
        lc::X509_V_ERR_CERT_HAS_EXPIRED => {
            (Kind::Expired, format!("expired {} s ago", now_s - not_after_s))
        }
        lc::X509_V_ERR_CERT_NOT_YET_VALID => {
            let wait_s = not_before_s - now_s;
            (Kind::NotValidYet, format!("is not valid for another {wait_s} s; check the clocks"))
        }
        lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
        | lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | lc::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
        | lc::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => {
            let mut all = candidates.anchors.iter().chain(&candidates.intermediates);
            let issuer = describe(subject.issuer_name());
            let reason = if all.any(|ca| *ca != subject && ca.names_issuer_of(subject)) {
                NOT_SIGNED.into()
            } else {
                format!("is issued by {issuer}, which is not a trusted CA")
            };
            (Kind::UnknownIssuer, reason)
        }
        lc::X509_V_ERR_CERT_SIGNATURE_FAILURE => (Kind::BadSignature, NOT_SIGNED.into()),
        lc::X509_V_ERR_INVALID_CA => {
            (Kind::UnknownIssuer, "is not a CA: it lacks basicConstraints CA:TRUE".into())
        }
        lc::X509_V_ERR_PATH_LENGTH_EXCEEDED => (Kind::UnknownIssuer, PATH_TOO_LONG.into()),
        lc::X509_V_ERR_INVALID_PURPOSE => {
            let role = if role == Role::Server { "server" } else { "client" };
            let advice = "check its keyUsage, extendedKeyUsage and nsCertType";
            (Kind::InvalidPurpose, format!("may not be used by a {role}: {advice}"))
        }
        lc::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => {
            (Kind::UnhandledCriticalExtension, "has an unsupported critical extension".into())
        }
        lc::X509_V_ERR_PERMITTED_VIOLATION | lc::X509_V_ERR_EXCLUDED_VIOLATION => {
            (Kind::ApplicationVerificationFailure, "violates the name constraints of a CA".into())
        }
        _ => (Kind::ApplicationVerificationFailure, format!("is invalid: {}", failure.text)),
    };
    reject(kind, subject, &reason)
}

fn reject(kind: CertificateError, certificate: &Certificate, reason: &str) -> Rejection {
    let name = describe(certificate.common_name());
    Rejection { kind, reason: format!("certificate {name} {reason}") }
}

/// A common name for a log line. It comes from the peer, so it is shortened and escaped.
fn describe(name: Option<String>) -> String {
    let name = name.unwrap_or_default();
    format!("\"CN={}\"", name.chars().take(64).flat_map(char::escape_debug).collect::<String>())
}
