//! A safe interface to AWS-LC's X.509 and PKCS#8 functions. It is the crate's only `unsafe` code.
#![allow(unsafe_code)]

use aws_lc_sys as lc;
use std::ffi::{c_int, c_long};
use std::net::IpAddr;
use std::ptr::{NonNull, null, null_mut};

/// The side of a connection that a certificate authenticates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Server,
    Client,
}

/// What the trust settings of a `TRUSTED CERTIFICATE` say about a role.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Trust {
    Unstated,
    Trusted,
    Rejected,
}

/// An object of AWS-LC, with the function that frees it.
#[derive(Debug)]
struct Owned<T>(NonNull<T>, unsafe extern "C" fn(*mut T));

impl<T> Owned<T> {
    /// Returns `None` for a null pointer, and then discards AWS-LC's record of the error.
    ///
    /// # Safety
    /// The caller owns a reference to `object`, which `free` releases.
    unsafe fn new(object: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        let object = NonNull::new(object);
        if object.is_none() {
            clear_errors();
        }
        Some(Owned(object?, free))
    }

    fn get(&self) -> *mut T {
        self.0.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: the contract of `new`.
        unsafe { (self.1)(self.get()) }
    }
}

/// A parsed certificate of version 1 to 3. Clones share it.
#[derive(Debug)]
pub(crate) struct Certificate(Owned<lc::X509>);

// SAFETY: its reference count is atomic, and it is changed only under AWS-LC's own lock.
unsafe impl Send for Certificate {}
// SAFETY: as above.
unsafe impl Sync for Certificate {}

impl Certificate {
    /// Returns `None` unless `der` is exactly one certificate.
    pub(crate) fn parse(der: &[u8]) -> Option<Self> {
        // SAFETY: a `d2i` function, and the function that frees its result.
        unsafe { decode(der, lc::d2i_X509, lc::X509_free).map(Certificate) }
    }

    /// Parses a certificate that OpenSSL's trust settings may follow. Returns it without them, and
    /// their meaning for a server and for a client.
    pub(crate) fn parse_with_trust(der: &[u8]) -> Option<(Self, [Trust; 2])> {
        // SAFETY: a `d2i` function, and the function that frees its result.
        let full = Certificate(unsafe { decode(der, lc::d2i_X509_AUX, lc::X509_free)? });
        // SAFETY: the certificate is valid, and no other thread has it.
        let settings = unsafe {
            let x509 = full.get();
            let any = lc::X509_check_trust(x509, lc::NID_anyExtendedKeyUsage, 0);
            let stated = [lc::NID_server_auth, lc::NID_client_auth]
                .map(|usage| [any, lc::X509_check_trust(x509, usage, 0)]);
            // AWS-LC has no getter for the list of trusted usages, which excludes all others.
            let len = lc::i2d_X509_AUX(x509, null_mut());
            lc::X509_trust_clear(x509);
            let has_list = lc::i2d_X509_AUX(x509, null_mut()) != len;
            stated.map(|stated| match stated {
                _ if stated.contains(&lc::X509_TRUST_REJECTED) => Trust::Rejected,
                _ if stated.contains(&lc::X509_TRUST_TRUSTED) => Trust::Trusted,
                _ if has_list => Trust::Rejected,
                _ => Trust::Unstated,
            })
        };
        Some((Certificate::parse(&full.der())?, settings))
    }

    fn get(&self) -> *mut lc::X509 {
        self.0.get()
    }

    pub(crate) fn der(&self) -> Vec<u8> {
        // SAFETY: an `i2d` function on a valid certificate.
        unsafe { allocated(|out| lc::i2d_X509(self.get(), out)).unwrap_or_default() }
    }

    /// The encoded SubjectPublicKeyInfo.
    pub(crate) fn key_info(&self) -> Vec<u8> {
        // SAFETY: an `i2d` function on a part of a valid certificate.
        unsafe { allocated(|out| lc::i2d_X509_PUBKEY(lc::X509_get_X509_PUBKEY(self.get()), out)) }
            .unwrap_or_default()
    }

    /// The magnitude of the serial number, most significant byte first.
    pub(crate) fn serial(&self) -> &[u8] {
        // SAFETY: an integer is a string, which lives as long as the certificate.
        unsafe { contents(lc::X509_get0_serialNumber(self.get())) }
    }

    /// The start and the end of the validity period, in Unix seconds.
    pub(crate) fn validity_s(&self) -> [i64; 2] {
        [lc::X509_get0_notBefore, lc::X509_get0_notAfter].map(|field| {
            let mut seconds = 0;
            // SAFETY: every certificate has both fields.
            unsafe { lc::ASN1_TIME_to_posix(field(self.get()), &raw mut seconds) };
            seconds
        })
    }

    /// The subject's first common name.
    pub(crate) fn common_name(&self) -> Option<String> {
        // SAFETY: every certificate has a subject.
        unsafe { common_name(lc::X509_get_subject_name(self.get())) }
    }

    /// The issuer's first common name.
    pub(crate) fn issuer_name(&self) -> Option<String> {
        // SAFETY: every certificate has an issuer.
        unsafe { common_name(lc::X509_get_issuer_name(self.get())) }
    }

    /// The URIs among the subject's alternative names.
    pub(crate) fn uris(&self) -> Vec<String> {
        let uri = |name: *mut lc::GENERAL_NAME| {
            let mut kind = 0;
            // SAFETY: `name` is an element of the list below, and a URI is a string.
            let uri = unsafe {
                let value = lc::GENERAL_NAME_get0_value(name, &raw mut kind);
                (kind == lc::GEN_URI).then(|| contents(value.cast()))?
            };
            String::from_utf8(uri.into()).ok()
        };
        // SAFETY: this extension is decoded as a new list of general names.
        unsafe {
            let names =
                lc::X509_get_ext_d2i(self.get(), lc::NID_subject_alt_name, null_mut(), null_mut());
            let Some(names) = Owned::new(names.cast(), lc::GENERAL_NAMES_free) else {
                return Vec::new();
            };
            elements(names.get().cast()).filter_map(uri).collect()
        }
    }

    /// Whether it is valid for this host name or IP address. As in OpenSSL, the common name counts
    /// only if the certificate has no DNS name among its alternative names.
    pub(crate) fn is_for(&self, host: &str) -> bool {
        let octets = match host.parse() {
            Ok(IpAddr::V4(address)) => Some(address.octets().to_vec()),
            Ok(IpAddr::V6(address)) => Some(address.octets().to_vec()),
            Err(_) => None,
        };
        let name = host.trim_end_matches('.');
        let flags = lc::X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS as _;
        // SAFETY: the certificate is valid, each pointer comes with its length, and the pointer
        // that is null is optional.
        let result = unsafe {
            match octets {
                Some(octets) => lc::X509_check_ip(self.get(), octets.as_ptr(), octets.len(), 0),
                // AWS-LC would take a length of 0 for a string that ends with a null byte.
                None if name.is_empty() => 0,
                None => {
                    let text = name.as_ptr().cast();
                    lc::X509_check_host(self.get(), text, name.len(), flags, null_mut())
                }
            }
        };
        clear_errors();
        result == 1
    }

    /// The `pathlen` of basicConstraints.
    pub(crate) fn max_path_len(&self) -> Option<usize> {
        // SAFETY: the certificate is valid.
        usize::try_from(unsafe { lc::X509_get_pathlen(self.get()) }).ok()
    }

    /// Whether this certificate's subject is the issuer of `other`, apart from case and encoding.
    pub(crate) fn names_issuer_of(&self, other: &Certificate) -> bool {
        // SAFETY: both certificates are valid.
        unsafe {
            let issuer = lc::X509_get_issuer_name(other.get());
            lc::X509_NAME_cmp(lc::X509_get_subject_name(self.get()), issuer) == 0
        }
    }

    /// Whether this certificate has the name and the key of the issuer of `other`.
    pub(crate) fn has_signed(&self, other: &Certificate) -> bool {
        // SAFETY: both certificates are valid, and the key lives as long as its certificate.
        let has_signed = self.names_issuer_of(other)
            && unsafe {
                let key = lc::X509_get0_pubkey(self.get());
                !key.is_null() && lc::X509_verify(other.get(), key) == 1
            };
        clear_errors();
        has_signed
    }

    /// The strength of the key in bits, as OpenSSL's security levels rate it near their limits.
    pub(crate) fn key_strength(&self) -> c_int {
        // SAFETY: the certificate is valid, and the key lives as long as it does.
        unsafe {
            let key = lc::X509_get0_pubkey(self.get());
            if key.is_null() {
                clear_errors();
                return 0;
            }
            match (lc::EVP_PKEY_id(key), lc::EVP_PKEY_bits(key)) {
                (lc::EVP_PKEY_RSA | lc::EVP_PKEY_RSA_PSS | lc::EVP_PKEY_DSA, bits) => {
                    if bits < 2048 { 80 } else { 112 }
                }
                (_, bits) => bits / 2,
            }
        }
    }

    /// Whether the certificate is signed with MD4, MD5 or SHA-1.
    pub(crate) fn has_weak_digest(&self) -> bool {
        let (mut digest, mut kind) = (0, 0);
        // SAFETY: the certificate is valid, and the pointers that are null are optional.
        unsafe {
            let (digest, kind) = (&raw mut digest, &raw mut kind);
            lc::X509_get_signature_info(self.get(), digest, kind, null_mut(), null_mut());
        }
        // SAFETY: the certificate is valid.
        if unsafe { lc::X509_get_signature_nid(self.get()) } == lc::NID_rsassaPss {
            digest = self.pss_digest().unwrap_or(lc::NID_sha1);
        }
        matches!(digest, lc::NID_md4 | lc::NID_md5 | lc::NID_sha1)
    }

    fn pss_digest(&self) -> Option<c_int> {
        let (mut kind, mut value, mut id) = (0, null(), null());
        // SAFETY: a parameter of type SEQUENCE is a string with its encoding. The digest, which is
        // optional, lives as long as `parameters`.
        unsafe {
            let algorithm = lc::X509_get0_tbs_sigalg(self.get());
            lc::X509_ALGOR_get0(null_mut(), &raw mut kind, &raw mut value, algorithm);
            let der = (kind == lc::V_ASN1_SEQUENCE).then(|| contents(value.cast()))?;
            let parameters = decode(der, lc::d2i_RSA_PSS_PARAMS, lc::RSA_PSS_PARAMS_free)?;
            let digest = NonNull::new((*parameters.get()).hashAlgorithm)?;
            lc::X509_ALGOR_get0(&raw mut id, null_mut(), null_mut(), digest.as_ptr());
            Some(lc::OBJ_obj2nid(id))
        }
    }

    /// # Safety
    /// `x509` is a valid certificate.
    unsafe fn share(x509: *mut lc::X509) -> Self {
        // SAFETY: the new reference is the one that is released.
        unsafe {
            lc::X509_up_ref(x509);
            Certificate(Owned(NonNull::new_unchecked(x509), lc::X509_free))
        }
    }
}

impl Clone for Certificate {
    fn clone(&self) -> Self {
        // SAFETY: the certificate is valid.
        unsafe { Certificate::share(self.get()) }
    }
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Self) -> bool {
        // SAFETY: both certificates are valid.
        unsafe { lc::X509_cmp(self.get(), other.get()) == 0 }
    }
}

/// The inputs of [`verify`].
pub(crate) struct Candidates<'a> {
    /// A path may end at any of these, even one that is not self-signed.
    pub(crate) anchors: Vec<&'a Certificate>,
    pub(crate) intermediates: Vec<&'a Certificate>,
}

/// Why [`verify`] has failed.
pub(crate) struct Failure {
    /// One of `X509_V_ERR_*`.
    pub(crate) code: c_int,
    pub(crate) text: String,
    /// The position in the path of the certificate that it concerns.
    pub(crate) depth: usize,
}

/// Builds one path from `leaf` to an anchor and validates it. Returns the path, which starts with
/// the leaf and may be incomplete after a failure.
pub(crate) fn verify(
    leaf: &Certificate,
    candidates: &Candidates<'_>,
    role: Role,
    now_s: i64,
) -> (Vec<Certificate>, Option<Failure>) {
    let (purpose, callback): (_, unsafe extern "C" fn(_, _) -> _) = match role {
        Role::Server => (c"ssl_server", excuse::<{ lc::XKU_SSL_SERVER }>),
        Role::Client => (c"ssl_client", excuse::<{ lc::XKU_SSL_CLIENT }>),
    };
    let (anchors, intermediates) = (stack(&candidates.anchors), stack(&candidates.intermediates));
    // SAFETY: the context borrows the store, the stacks and their certificates, and is dropped
    // first. The certificates of its path get references of their own.
    unsafe {
        let store = Owned::new(lc::X509_STORE_new(), lc::X509_STORE_free).expect("memory");
        let owned = Owned::new(lc::X509_STORE_CTX_new(), lc::X509_STORE_CTX_free).expect("memory");
        let context = owned.get();
        let is_ready =
            lc::X509_STORE_CTX_init(context, store.get(), leaf.get(), intermediates.get().cast())
                == 1
                && lc::X509_STORE_CTX_set_default(context, purpose.as_ptr()) == 1;
        assert!(is_ready, "AWS-LC is out of memory");
        lc::X509_STORE_CTX_set0_trusted_stack(context, anchors.get().cast());
        let flags = lc::X509_V_FLAG_PARTIAL_CHAIN | lc::X509_V_FLAG_TRUSTED_FIRST;
        lc::X509_STORE_CTX_set_flags(context, flags as _);
        lc::X509_STORE_CTX_set_time_posix(context, 0, now_s);
        lc::X509_STORE_CTX_set_verify_cb(context, Some(callback));
        let failure = (lc::X509_verify_cert(context) != 1).then(|| {
            let code = lc::X509_STORE_CTX_get_error(context);
            let text = std::ffi::CStr::from_ptr(lc::X509_verify_cert_error_string(code.into()));
            let depth = usize::try_from(lc::X509_STORE_CTX_get_error_depth(context)).unwrap_or(0);
            Failure { code, text: text.to_string_lossy().into(), depth }
        });
        clear_errors();
        let path = elements(lc::X509_STORE_CTX_get0_chain(context).cast());
        (path.map(|x509| Certificate::share(x509)).collect(), failure)
    }
}

/// Accepts two things that OpenSSL accepts and AWS-LC does not: critical CRL distribution points,
/// and a root with keyCertSign but without basicConstraints. `USAGE` is the role's extended usage.
unsafe extern "C" fn excuse<const USAGE: c_int>(
    ok: c_int,
    context: *mut lc::X509_STORE_CTX,
) -> c_int {
    // SAFETY: AWS-LC passes the context of the running verification.
    unsafe {
        let x509 = lc::X509_STORE_CTX_get_current_cert(context);
        if ok == 1 || x509.is_null() {
            return ok;
        }
        let has = |flag: c_int| lc::X509_get_extension_flags(x509) & flag as u32 != 0;
        let is_legacy_root = lc::X509_STORE_CTX_get_error_depth(context) > 0
            && has(lc::EXFLAG_SS)
            && has(lc::EXFLAG_KUSAGE)
            && !has(lc::EXFLAG_BCONS);
        c_int::from(match lc::X509_STORE_CTX_get_error(context) {
            lc::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => !has(lc::EXFLAG_CRITICAL),
            lc::X509_V_ERR_INVALID_CA => is_legacy_root,
            lc::X509_V_ERR_INVALID_PURPOSE => {
                is_legacy_root && lc::X509_get_extended_key_usage(x509) & USAGE as u32 != 0
            }
            _ => false,
        })
    }
}

/// Decrypts a PKCS#8 key, also with the algorithms of PKCS#12 such as `PBE-SHA1-3DES`.
pub(crate) fn decrypt_key(der: &[u8], passphrase: &str) -> Option<Vec<u8>> {
    let (text, len) = (passphrase.as_ptr().cast(), c_int::try_from(passphrase.len()).ok()?);
    // SAFETY: each object is paired with the function that frees it, and `len` is that of `text`.
    unsafe {
        let encrypted = decode(der, lc::d2i_X509_SIG, lc::X509_SIG_free)?;
        let key = lc::PKCS8_decrypt(encrypted.get(), text, len);
        let key = Owned::new(key, lc::PKCS8_PRIV_KEY_INFO_free)?;
        allocated(|out| lc::i2d_PKCS8_PRIV_KEY_INFO(key.get(), out))
    }
}

/// A stack that borrows the certificates.
fn stack(certificates: &[&Certificate]) -> Owned<lc::OPENSSL_STACK> {
    // SAFETY: `OPENSSL_sk_free` does not free the elements.
    unsafe {
        let stack = Owned::new(lc::OPENSSL_sk_new_null(), lc::OPENSSL_sk_free).expect("memory");
        for certificate in certificates {
            lc::OPENSSL_sk_push(stack.get(), certificate.get().cast());
        }
        stack
    }
}

/// # Safety
/// `stack` is null, or outlives the iterator and holds elements of type `T`.
unsafe fn elements<T>(stack: *const lc::OPENSSL_STACK) -> impl Iterator<Item = *mut T> {
    // SAFETY: the caller's guarantee.
    unsafe { (0..lc::OPENSSL_sk_num(stack)).map(move |at| lc::OPENSSL_sk_value(stack, at).cast()) }
}

/// # Safety
/// `name` is valid.
unsafe fn common_name(name: *const lc::X509_NAME) -> Option<String> {
    // SAFETY: the entry exists, and its conversion allocates like an `i2d` function.
    let text = unsafe {
        let at = lc::X509_NAME_get_index_by_NID(name, lc::NID_commonName, -1);
        let entry = (at >= 0).then(|| lc::X509_NAME_get_entry(name, at))?;
        allocated(|out| lc::ASN1_STRING_to_UTF8(out, lc::X509_NAME_ENTRY_get_data(entry)))?
    };
    String::from_utf8(text).ok()
}

/// # Safety
/// `string` is valid for `'a`.
unsafe fn contents<'a>(string: *const lc::ASN1_STRING) -> &'a [u8] {
    // SAFETY: the data of a string that is not empty has its length.
    unsafe {
        match usize::try_from(lc::ASN1_STRING_length(string)) {
            Ok(len @ 1..) => std::slice::from_raw_parts(lc::ASN1_STRING_get0_data(string), len),
            _ => &[],
        }
    }
}

/// Decodes an object that is all of `der`.
///
/// # Safety
/// `d2i` follows OpenSSL's convention for such functions, and `free` frees its result.
unsafe fn decode<T>(
    der: &[u8],
    d2i: unsafe extern "C" fn(*mut *mut T, *mut *const u8, c_long) -> *mut T,
    free: unsafe extern "C" fn(*mut T),
) -> Option<Owned<T>> {
    let (mut next, len) = (der.as_ptr(), c_long::try_from(der.len()).ok()?);
    // SAFETY: `d2i` reads at most `len` bytes, and returns a new object or null.
    let object = unsafe { Owned::new(d2i(null_mut(), &raw mut next, len), free)? };
    (next == der.as_ptr_range().end).then_some(object)
}

/// Copies and frees the output of an `i2d` function.
///
/// # Safety
/// `i2d` stores a buffer from `OPENSSL_malloc` and returns its length, or a negative number.
unsafe fn allocated(i2d: impl FnOnce(*mut *mut u8) -> c_int) -> Option<Vec<u8>> {
    let mut buffer = null_mut();
    let len = usize::try_from(i2d(&raw mut buffer)).ok();
    // SAFETY: the caller's guarantee.
    unsafe {
        let buffer = Owned::new(buffer.cast(), lc::OPENSSL_free)?;
        Some(std::slice::from_raw_parts(buffer.get().cast::<u8>(), len?).to_vec())
    }
}

fn clear_errors() {
    // SAFETY: it changes only this thread's error queue.
    unsafe { lc::ERR_clear_error() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Authority;

    #[test]
    fn a_corrupt_certificate_is_read_safely() {
        let issued = Authority::new("ca").unwrap().issue("alice").unwrap();
        let der = pem::parse(issued.certificate).unwrap().into_contents();
        assert_eq!(Certificate::parse(&der).unwrap().common_name().as_deref(), Some("alice"));
        assert!(Certificate::parse(&[&der[..], &[0]].concat()).is_none());
        for at in 0..der.len() {
            assert!(Certificate::parse(&der[..at]).is_none());
            for byte in [0, 1, 0x30, 0x7f, 0x83, 0xff] {
                let mut corrupt = der.clone();
                corrupt[at] = byte;
                let Some((parsed, _)) = Certificate::parse_with_trust(&corrupt) else { continue };
                let _ =
                    (parsed.common_name(), parsed.issuer_name(), parsed.uris(), parsed.serial());
                let _ = (
                    parsed.validity_s(),
                    parsed.key_info(),
                    parsed.key_strength(),
                    parsed.has_weak_digest(),
                );
                let candidates = Candidates { anchors: Vec::new(), intermediates: vec![&parsed] };
                assert!(verify(&parsed, &candidates, Role::Client, 0).1.is_some());
            }
        }
    }
}
