//! A private certificate authority, for `holdfast up --tls` and for tests.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair,
    KeyUsagePurpose,
};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const DAY: Duration = Duration::from_secs(86_400);
const VALIDITY_DAYS: u32 = 3650;

/// A self-signed CA with a P-256 key, which exists only in memory.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its private key, in PEM format.
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// The unencrypted key.
    pub key: String,
}

impl Authority {
    /// Creates a CA with this common name.
    pub fn new(common_name: &str) -> Result<Self, rcgen::Error> {
        let mut params = params(common_name, Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Authority(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?))
    }

    /// The CA's certificate, in PEM format.
    pub fn certificate(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate for clients and for servers on the loopback addresses.
    pub fn issue(&self, common_name: &str) -> Result<Issued, rcgen::Error> {
        let hosts = ["localhost", "127.0.0.1", "::1"].map(String::from);
        let (mut params, key) = (params(common_name, hosts.into())?, KeyPair::generate()?);
        // Python verifies strictly, which requires it.
        params.use_authority_key_identifier_extension = true;
        Ok(Issued { certificate: params.signed_by(&key, &self.0)?.pem(), key: key.serialize_pem() })
    }
}

fn params(common_name: &str, hosts: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_epoch;
    (params.not_before, params.not_after) = (now - DAY, now + DAY * VALIDITY_DAYS);
    Ok(params)
}
