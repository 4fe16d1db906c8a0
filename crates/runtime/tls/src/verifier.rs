//! Connects [`chain`](crate::chain) to rustls, for both sides of a handshake.

use crate::chain::TrustStore;
use crate::x509::{Certificate, Role};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::cell::Cell;

thread_local! {
    /// rustls derives the alert from the error's variant, and those variants carry no text. The
    /// session that called the verifier takes the text from here.
    static REJECTION: Cell<Option<String>> = const { Cell::new(None) };
}

/// Takes the reason for the last chain that this thread rejected.
pub(crate) fn take_rejection() -> Option<String> {
    REJECTION.take()
}

/// Verifies peers against a set of CAs.
#[derive(Debug)]
pub(crate) struct Verifier {
    /// `None` accepts any chain. Only the tools' `--insecure` does that.
    trusted: Option<TrustStore>,
    algorithms: WebPkiSupportedAlgorithms,
    requires_client_certificate: bool,
    names: NameCheck,
}

/// The name that a peer's certificate must have.
#[derive(Clone, Debug, Default)]
pub(crate) enum NameCheck {
    /// Any: a private CA issues certificates only to the deployment.
    #[default]
    None,
    /// The name to which the client has connected.
    Host,
    /// One of the names in `tls-expected-peer-name`.
    OneOf(Vec<String>),
}

type Signed = Result<HandshakeSignatureValid, Error>;

impl Verifier {
    pub(crate) fn new(trusted: TrustStore, is_required: bool) -> Self {
        Verifier {
            trusted: Some(trusted),
            requires_client_certificate: is_required,
            ..Self::insecure()
        }
    }

    pub(crate) fn insecure() -> Self {
        let algorithms = crate::ciphers::provider().signature_verification_algorithms;
        let names = NameCheck::None;
        Verifier { trusted: None, algorithms, requires_client_certificate: true, names }
    }

    pub(crate) fn with_names(self, names: NameCheck) -> Self {
        Verifier { names, ..self }
    }

    /// `host` is the name to which this side has connected, if it is the client.
    fn verify_name(&self, leaf: &[u8], host: &str) -> Result<(), Error> {
        let has = |name: &str| Certificate::parse(leaf).is_some_and(|leaf| leaf.is_for(name));
        let reason = match &self.names {
            NameCheck::Host if !has(host) => format!(
                "the certificate is not valid for '{host}'; give its name with --sni, or a private \
                 CA with --cacert"
            ),
            NameCheck::OneOf(names) if !names.iter().any(|name| has(name)) => format!(
                "the certificate has none of the names in tls-expected-peer-name ({})",
                names.join(" ")
            ),
            _ => return Ok(()),
        };
        REJECTION.set(Some(reason));
        Err(CertificateError::NotValidForName.into())
    }

    fn verify_chain(
        &self,
        role: Role,
        leaf: &[u8],
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some(trusted) = &self.trusted else { return Ok(()) };
        trusted.verify(role, leaf, intermediates, now).map_err(|rejection| {
            REJECTION.set(Some(rejection.reason));
            rejection.kind.into()
        })
    }

    /// Checks that the peer holds the key of its certificate.
    fn verify_signature(
        &self,
        is_tls13: bool,
        message: &[u8],
        certificate: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Signed {
        use SignatureScheme::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
        let certificate = Certificate::parse(certificate).ok_or(CertificateError::BadEncoding)?;
        let key_info = certificate.key_info().into();
        let key = webpki::RawPublicKeyEntity::try_from(&key_info);
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        let found = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = found.map_or(&[][..], |(_, algorithms)| algorithms);
        // TLS 1.3 forbids PKCS#1 padding, and ties each ECDSA scheme to its first curve.
        let allowed = match signed.scheme {
            RSA_PKCS1_SHA256 | RSA_PKCS1_SHA384 | RSA_PKCS1_SHA512 if is_tls13 => 0,
            _ if is_tls13 => 1,
            _ => algorithms.len(),
        };
        let mut algorithms = algorithms.iter().take(allowed);
        if algorithms.any(|each| key.verify_signature(*each, message, signed.signature()).is_ok()) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(Role::Server, leaf, intermediates, now)?;
        self.verify_name(leaf, &name.to_str())?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Signed {
        self.verify_signature(false, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Signed {
        self.verify_signature(true, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_client_certificate
    }

    /// Redis sends no CA names either, so a client presents whichever certificate it has.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_chain(Role::Client, leaf, intermediates, now)?;
        self.verify_name(leaf, "")?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Signed {
        self.verify_signature(false, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Signed {
        self.verify_signature(true, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
