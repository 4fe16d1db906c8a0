//! TLS on rustls, configured with Redis's directives and verified as Redis verifies it.
//!
//! [`Context`] holds the configuration of a server process, and [`ClientOptions`] that of a tool.
//! Both create a [`Session`], which encrypts one connection over a socket that the caller owns.
//! [`Stream`] is a blocking connection, and [`Authority`] issues certificates.
//!
//! A peer's certificate chain is verified against the configured CAs. As in Redis, its host name is
//! not: nodes address each other by IP, and share certificates. The exceptions are a tool that
//! trusts the system's CAs, and a server with `tls-expected-peer-name`.

mod authority;
mod chain;
mod ciphers;
mod client;
mod context;
mod error;
mod files;
mod session;
mod stream;
mod tickets;
mod verifier;
mod x509;

pub use authority::{Authority, Issued};
pub use client::{Client, ClientOptions};
pub use context::Context;
pub use error::{is_plaintext, is_tls_error, is_untrusted};
pub use files::is_encrypted_key;
pub use machine::TlsIdentity;
pub use session::Session;
pub use stream::Stream;
