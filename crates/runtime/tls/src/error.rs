//! TLS failures as I/O errors, with a cause and a next step.

use rustls::{AlertDescription as Alert, CertificateError, Error, InvalidMessage};
use std::{fmt, io};

#[derive(Debug)]
struct Failure {
    text: String,
    cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cause {
    Untrusted,
    Plaintext,
    Other,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Failure {}

/// Whether TLS failed, as opposed to the socket.
pub fn is_tls_error(error: &io::Error) -> bool {
    cause(error).is_some()
}

/// Whether a handshake failed because no trusted CA has issued the peer's certificate.
pub fn is_untrusted(error: &io::Error) -> bool {
    cause(error) == Some(Cause::Untrusted)
}

/// Whether a handshake failed because the peer sent something other than TLS.
pub fn is_plaintext(error: &io::Error) -> bool {
    cause(error) == Some(Cause::Plaintext)
}

fn cause(error: &io::Error) -> Option<Cause> {
    Some(error.get_ref()?.downcast_ref::<Failure>()?.cause)
}

pub(crate) fn failure(text: impl Into<String>) -> io::Error {
    failure_with(Cause::Other, text.into())
}

fn failure_with(cause: Cause, text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, Failure { text, cause })
}

pub(crate) fn from_rustls(error: Error) -> io::Error {
    if let Some(reason) = crate::verifier::take_rejection() {
        use CertificateError::{BadSignature, UnknownIssuer};
        let is_untrusted = matches!(error, Error::InvalidCertificate(UnknownIssuer | BadSignature));
        let cause = if is_untrusted { Cause::Untrusted } else { Cause::Other };
        return failure_with(cause, format!("certificate verify failed: {reason}"));
    }
    failure(match error {
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => {
            let text = "the peer does not use TLS; check the port and its TLS settings";
            return failure_with(Cause::Plaintext, text.into());
        }
        Error::NoCertificatesPresented => {
            "the client sent no certificate; give it one, or set tls-auth-clients to optional"
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate"
        }
        Error::AlertReceived(Alert::UnknownCA | Alert::DecryptError) => {
            "the peer does not trust the CA of the certificate presented to it"
        }
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the peer rejected the certificate presented to it as expired or not yet valid"
        }
        Error::AlertReceived(Alert::UnsupportedCertificate) => {
            "the peer rejected the certificate presented to it; check its extendedKeyUsage"
        }
        Error::AlertReceived(Alert::BadCertificate) => {
            "the peer rejected the certificate presented to it; check the names that it expects"
        }
        Error::AlertReceived(Alert::HandshakeFailure) => {
            "the peer aborted the handshake; it requires a client certificate or other ciphers"
        }
        Error::AlertReceived(Alert::ProtocolVersion) => "the peer requires another TLS version",
        Error::PeerIncompatible(why) => {
            return failure(format!("no protocol version or cipher in common ({why:?})"));
        }
        other => return failure(other.to_string()),
    })
}
