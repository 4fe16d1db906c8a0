//! Reads certificates and private keys from PEM files. Every error names the file.

use crate::chain::{TrustStore, UNSUPPORTED_SIGNATURE};
use crate::x509::{self, Certificate, Trust};
use machine::{CertificateInfo, TlsIdentity};
use pem::Pem;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::sign::CertifiedKey;
use std::fs;
use std::path::Path;
use std::sync::Arc;

/// Far more than a bundle of all public CAs.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// A certificate chain with its key.
pub(crate) struct Identity {
    pub(crate) key: Arc<CertifiedKey>,
    pub(crate) info: CertificateInfo,
    /// Why Holdfast peers will reject the certificate, although other clients may accept it.
    pub(crate) warning: Option<String>,
}

impl Identity {
    /// Loads the files, if any is set. If they hold no intermediates, those among `trusted` are
    /// sent, as OpenSSL does.
    pub(crate) fn load(files: &TlsIdentity, trusted: &TrustStore) -> Result<Option<Self>, String> {
        let TlsIdentity { cert_file, key_file, key_pass } = files;
        match (cert_file.is_empty(), key_file.is_empty()) {
            (true, true) => return Ok(None),
            (true, false) => {
                return Err(format!("The private key {key_file} has no certificate file"));
            }
            (false, true) => {
                return Err(format!("The certificate {cert_file} has no private key file"));
            }
            (false, false) => {}
        }
        let chain = read_certificates(Path::new(cert_file))
            .map_err(|cause| format!("Failed to load certificate: {cert_file}: {cause}"))?;
        let mut chain: Vec<_> = chain.into_iter().map(|(certificate, _)| certificate).collect();
        if chain.len() == 1 {
            append_intermediates(&mut chain, trusted);
        }
        let failed = |cause: &str| format!("Failed to load private key: {key_file}: {cause}");
        let der = read_key(Path::new(key_file), key_pass).map_err(|cause| failed(&cause))?;
        let key = crate::ciphers::provider().key_provider.load_private_key(der).map_err(|_| {
            failed(
                "unsupported key; use RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519",
            )
        })?;
        let leaf = &chain[0];
        if key.public_key().is_some_and(|public| *public != leaf.key_info()) {
            return Err(failed(&format!("it does not match the first certificate in {cert_file}")));
        }
        let is_verifiable = !leaf.has_weak_digest() || trusted.certificates().any(|ca| ca == leaf);
        let warning = (!is_verifiable).then(|| {
            format!("Holdfast nodes and tools will reject {cert_file}: it {UNSUPPORTED_SIGNATURE}")
        });
        let key = CertifiedKey::new(chain.iter().map(|link| link.der().into()).collect(), key);
        Ok(Some(Identity { info: info(leaf), warning, key: Arc::new(key) }))
    }
}

/// The fields of a certificate that INFO shows.
pub(crate) fn info(certificate: &Certificate) -> CertificateInfo {
    let bytes = certificate.serial().iter().copied().skip_while(|byte| *byte == 0);
    let serial = base16ct::upper::encode_string(&Vec::from_iter(bytes));
    let serial = if serial.is_empty() { "0".into() } else { serial };
    CertificateInfo { serial, not_after_s: certificate.validity_s()[1] }
}

/// Appends the issuers up to the root. Of a renewed issuer it prefers a certificate that is valid.
fn append_intermediates(chain: &mut Vec<Certificate>, trusted: &TrustStore) {
    let now_s = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
    let is_outdated = |ca: &&Certificate| {
        let [not_before_s, not_after_s] = ca.validity_s();
        !(not_before_s..=not_after_s).contains(&now_s)
    };
    while let Some(last) = chain.last() {
        let issuers =
            trusted.certificates().filter(|ca| !chain.contains(ca) && ca.has_signed(last));
        let intermediates = issuers.filter(|ca| !ca.has_signed(ca));
        let Some(issuer) = intermediates.min_by_key(is_outdated) else { return };
        chain.push(issuer.clone());
    }
}

/// Reads the CA certificates of a file and of all files in a directory. Either may be empty.
pub(crate) fn read_trusted(file: &str, dir: &str) -> Result<TrustStore, String> {
    let failed = |path: &str, cause: &str| {
        format!("Failed to configure CA certificate(s) file/directory: {path}: {cause}")
    };
    let mut trusted = Vec::new();
    if !file.is_empty() {
        trusted = read_certificates(Path::new(file)).map_err(|cause| failed(file, &cause))?;
    }
    if !dir.is_empty() {
        let entries = fs::read_dir(dir).map_err(|error| failed(dir, &os_error(&error)))?;
        let paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        // OpenSSL trusts only the files that `openssl rehash` has linked, such as `5ed36f99.0`.
        let is_hashed = |path: &&std::path::PathBuf| {
            let name = path.file_name().and_then(|name| name.to_str()?.split_once('.'));
            name.is_some_and(|(hash, index)| {
                hash.len() == 8
                    && u32::from_str_radix(hash, 16).is_ok()
                    && index.parse::<u32>().is_ok()
            })
        };
        let found = paths.iter().filter(is_hashed).filter_map(|path| read_certificates(path).ok());
        trusted.extend(found.flatten());
        if trusted.is_empty() {
            return Err(failed(dir, "no certificate is indexed; run `openssl rehash` on it"));
        }
    }
    Ok(TrustStore::new(&trusted))
}

/// Returns at least one certificate, all well-formed.
fn read_certificates(path: &Path) -> Result<Vec<(Certificate, [Trust; 2])>, String> {
    let mut certificates = Vec::new();
    for section in read_pem(path)? {
        if matches!(section.tag(), "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE") {
            let malformed = || format!("certificate {} is malformed", certificates.len() + 1);
            let certificate = Certificate::parse_with_trust(section.contents());
            certificates.push(certificate.ok_or_else(malformed)?);
        }
    }
    if certificates.is_empty() {
        return Err("it contains no certificate in PEM format".into());
    }
    Ok(certificates)
}

/// Whether a file holds a key that needs a passphrase.
pub fn is_encrypted_key(path: &str) -> bool {
    let sections = read_pem(Path::new(path)).unwrap_or_default();
    sections.iter().any(|section| section.tag() == "ENCRYPTED PRIVATE KEY")
}

fn read_key(path: &Path, passphrase: &str) -> Result<PrivateKeyDer<'static>, String> {
    let section =
        read_pem(path)?.into_iter().find(|section| section.tag().ends_with("PRIVATE KEY"));
    let section = section.ok_or("it contains no private key in PEM format")?;
    let convert = "convert it with `openssl pkcs8 -topk8 -v2 aes256`";
    if section.headers().get("DEK-Info").is_some() {
        return Err(format!("OpenSSL's traditional key encryption is not supported; {convert}"));
    }
    let der = section.contents().to_vec();
    match section.tag() {
        "PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs8(der.into())),
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(der.into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(der.into())),
        "ENCRYPTED PRIVATE KEY" if passphrase.is_empty() => {
            Err("it is encrypted, and no passphrase is set".into())
        }
        "ENCRYPTED PRIVATE KEY" => {
            let encrypted = EncryptedPrivateKeyInfoRef::try_from(&der[..]).ok();
            let key = encrypted.and_then(|encrypted| encrypted.decrypt(passphrase).ok());
            // Only `pkcs8` has scrypt, and only AWS-LC has the algorithms of PKCS#12.
            let key = key.map(|key| key.as_bytes().to_vec());
            let key = key.or_else(|| x509::decrypt_key(&der, passphrase));
            let key = key.ok_or_else(|| format!("wrong passphrase; if it is right, {convert}"))?;
            Ok(PrivateKeyDer::Pkcs8(key.into()))
        }
        other => Err(format!("a key of type {other:?} is not supported")),
    }
}

fn read_pem(path: &Path) -> Result<Vec<Pem>, String> {
    let metadata = fs::metadata(path).map_err(|error| os_error(&error))?;
    // Opening a FIFO could block forever, and a device may have no end.
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(format!("it is not a regular file of at most {} MB", MAX_FILE_BYTES >> 20));
    }
    let text = fs::read(path).map_err(|error| os_error(&error))?;
    // The parser's own messages quote the file, which may be a key.
    pem::parse_many(text).map_err(|_| "it is not valid PEM".into())
}

/// The text of an OS error without its number.
fn os_error(error: &std::io::Error) -> String {
    error.to_string().split(" (os error").next().unwrap_or_default().into()
}
