//! Parses X.509 certificates of versions 1 to 3 (RFC 5280, section 4.1).

use crate::der::{INTEGER, OCTET_STRING, OID, Reader, SEQUENCE, SET};
use machine::{CertificateInfo, ClientCertificate};
use rustls::pki_types::SignatureVerificationAlgorithm;

const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const NETSCAPE_CERT_TYPE: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x86, 0xf8, 0x42, 0x01, 0x01];
const VERSION_TAG: u8 = 0xa0;
const EXTENSIONS_TAG: u8 = 0xa3;
const URI_TAG: u8 = 0x86;
const BMP_STRING: u8 = 0x1e;

/// A parsed certificate. Names and algorithms stay encoded.
pub(crate) struct Certificate<'a> {
    pub(crate) der: &'a [u8],
    /// The part that the signature covers.
    pub(crate) signed: &'a [u8],
    pub(crate) signature_algorithm: &'a [u8],
    pub(crate) signature: &'a [u8],
    pub(crate) is_v1: bool,
    serial: &'a [u8],
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    pub(crate) not_before_s: i64,
    pub(crate) not_after_s: i64,
    /// The encoded SubjectPublicKeyInfo.
    pub(crate) key_info: &'a [u8],
    pub(crate) key_algorithm: &'a [u8],
    key: &'a [u8],
    pub(crate) extensions: Extensions<'a>,
}

/// The extensions that restrict or name a certificate. `None` means absent.
#[derive(Default)]
pub(crate) struct Extensions<'a> {
    pub(crate) is_ca: Option<bool>,
    pub(crate) max_path_len: Option<usize>,
    pub(crate) key_usage: Option<u8>,
    pub(crate) extended_key_usage: Option<Vec<&'a [u8]>>,
    pub(crate) netscape_type: Option<u8>,
    pub(crate) has_name_constraints: bool,
    pub(crate) has_unknown_critical: bool,
    uris: Vec<&'a [u8]>,
}

impl<'a> Certificate<'a> {
    /// Returns `None` if the certificate is malformed.
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        let mut input = Reader(der);
        let mut outer = input.enter(SEQUENCE)?;
        let signed = outer.encoded(SEQUENCE)?;
        let (signature_algorithm, signature) = (outer.take(SEQUENCE)?, outer.bytes()?);
        let mut fields = Reader(signed).enter(SEQUENCE)?;
        let is_v1 = fields.take(VERSION_TAG).is_none_or(|version| version == [INTEGER, 1, 0]);
        let serial = fields.take(INTEGER)?;
        let algorithms_agree = fields.take(SEQUENCE)? == signature_algorithm;
        let (issuer, mut validity) = (fields.encoded(SEQUENCE)?, fields.enter(SEQUENCE)?);
        let (subject, key_info) = (fields.encoded(SEQUENCE)?, fields.encoded(SEQUENCE)?);
        let mut key = Reader(key_info).enter(SEQUENCE)?;
        let mut extensions = Extensions::default();
        while !fields.is_empty() {
            if let (EXTENSIONS_TAG, content) = fields.any()? {
                extensions.read_all(Reader(content).enter(SEQUENCE)?)?;
            }
        }
        (algorithms_agree && input.is_empty() && outer.is_empty()).then_some(Certificate {
            der,
            signed,
            signature_algorithm,
            signature,
            is_v1,
            serial,
            issuer,
            subject,
            not_before_s: validity.time()?,
            not_after_s: validity.time()?,
            key_info,
            key_algorithm: key.take(SEQUENCE)?,
            key: key.bytes()?,
            extensions,
        })
    }

    /// Whether this certificate's key made `signature`.
    pub(crate) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        *algorithm.public_key_alg_id() == *self.key_algorithm
            && algorithm.verify_signature(self.key, message, signature).is_ok()
    }

    pub(crate) fn info(&self) -> CertificateInfo {
        let padding = self.serial.iter().take_while(|byte| **byte == 0).count();
        let digits = self.serial[padding..].iter().map(|byte| format!("{byte:02X}"));
        let serial = if padding == self.serial.len() { "0".into() } else { digits.collect() };
        CertificateInfo { serial, not_after_s: self.not_after_s }
    }

    pub(crate) fn names(&self) -> ClientCertificate {
        let uris = self.extensions.uris.iter().filter_map(|uri| str::from_utf8(uri).ok());
        let uris = uris.map(String::from).collect();
        ClientCertificate { common_name: common_name(self.subject), uris }
    }
}

impl<'a> Extensions<'a> {
    fn read_all(&mut self, mut list: Reader<'a>) -> Option<()> {
        let mut seen = std::collections::BTreeSet::new();
        while !list.is_empty() {
            let mut extension = list.enter(SEQUENCE)?;
            let (id, is_critical) = (extension.take(OID)?, extension.is_true());
            // A second copy could override a restriction.
            seen.insert(id).then_some(())?;
            self.read(id, is_critical, extension.enter(OCTET_STRING)?)?;
        }
        Some(())
    }

    fn read(&mut self, id: &[u8], is_critical: bool, mut value: Reader<'a>) -> Option<()> {
        match id {
            [0x55, 0x1d, 15] => self.key_usage = Some(value.flags()?),
            [0x55, 0x1d, 17] => {
                let mut alternative_names = value.enter(SEQUENCE)?;
                while !alternative_names.is_empty() {
                    if let (URI_TAG, uri) = alternative_names.any()? {
                        self.uris.push(uri);
                    }
                }
            }
            [0x55, 0x1d, 19] => {
                let mut constraints = value.enter(SEQUENCE)?;
                self.is_ca = Some(constraints.is_true());
                self.max_path_len = match constraints.take(INTEGER) {
                    Some([len @ 0..0x80]) => Some(usize::from(*len)),
                    Some([] | [0x80..=0xff, ..]) => return None,
                    // Absent, or longer than any accepted chain.
                    _ => None,
                };
            }
            [0x55, 0x1d, 30] => self.has_name_constraints = true,
            [0x55, 0x1d, 37] => {
                let mut purposes = value.enter(SEQUENCE)?;
                self.extended_key_usage = Some(std::iter::from_fn(|| purposes.take(OID)).collect());
            }
            // CRL distribution points and policies, which Redis does not check either.
            [0x55, 0x1d, 31 | 32 | 33 | 36 | 54] => {}
            NETSCAPE_CERT_TYPE => self.netscape_type = Some(value.flags()?),
            _ => self.has_unknown_critical |= is_critical,
        }
        Some(())
    }
}

/// The first common name in an encoded distinguished name.
pub(crate) fn common_name(name: &[u8]) -> Option<String> {
    let mut components = Reader(name).enter(SEQUENCE)?;
    while let Some(mut attributes) = components.enter(SET) {
        while let Some(mut attribute) = attributes.enter(SEQUENCE) {
            if attribute.take(OID)? != COMMON_NAME {
                continue;
            }
            return match attribute.any()? {
                (BMP_STRING, text) => {
                    let units = text.as_chunks().0.iter().copied().map(u16::from_be_bytes);
                    char::decode_utf16(units).collect::<Result<_, _>>().ok()
                }
                (_, text) => String::from_utf8(text.into()).ok(),
            };
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Authority;

    #[test]
    fn a_corrupt_certificate_never_panics() {
        let issued = Authority::new("ca").unwrap().issue("alice").unwrap();
        let der = pem::parse(issued.certificate).unwrap().into_contents();
        let names = Certificate::parse(&der).unwrap().names();
        assert_eq!(names.common_name.as_deref(), Some("alice"));
        for at in 0..der.len() {
            assert!(Certificate::parse(&der[..at]).is_none());
            for byte in [0, 1, 0x30, 0x7f, 0x83, 0xff] {
                let mut corrupt = der.clone();
                corrupt[at] = byte;
                let _ = Certificate::parse(&corrupt).map(|parsed| (parsed.names(), parsed.info()));
            }
        }
    }
}
