//! Certificates for tests, and the ports that expect TLS.

use crate::TestDir;
use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// A CA and one certificate that servers and clients share, in a directory of their own.
pub struct Certificates {
    dir: TestDir,
    authority: tls::Authority,
}

impl Certificates {
    /// Creates a new CA, which no other `Certificates` trust.
    pub fn generate() -> Arc<Self> {
        let authority = tls::Authority::new("Test CA").expect("a CA");
        let certificates = Certificates { dir: TestDir::new(), authority };
        fs::write(certificates.ca(), certificates.authority.certificate()).expect("a file");
        certificates.issue("node", "node");
        Arc::new(certificates)
    }

    /// The certificates of [`ServerOptions::tls`](crate::ServerOptions::tls). They are the same for
    /// as long as anything uses them.
    pub fn shared() -> Arc<Self> {
        static SHARED: Mutex<Weak<Certificates>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let certificates = shared.upgrade().unwrap_or_else(Self::generate);
        *shared = Arc::downgrade(&certificates);
        certificates
    }

    /// Issues another certificate, and returns the paths of `NAME.crt` and `NAME.key`.
    pub fn issue(&self, name: &str, common_name: &str) -> (String, String) {
        let issued = self.authority.issue(common_name).expect("a certificate");
        let (cert, key) = (self.path(&format!("{name}.crt")), self.path(&format!("{name}.key")));
        fs::write(&cert, issued.certificate).expect("a file");
        fs::write(&key, issued.key).expect("a file");
        (cert, key)
    }

    /// The path of the CA's certificate.
    pub fn ca(&self) -> String {
        self.path("ca.crt")
    }

    /// The path of the shared certificate.
    pub fn cert(&self) -> String {
        self.path("node.crt")
    }

    /// The path of its key.
    pub fn key(&self) -> String {
        self.path("node.key")
    }

    /// The arguments that give a server these files.
    pub fn server_args(&self) -> Vec<String> {
        self.named(["--tls-ca-cert-file", "--tls-cert-file", "--tls-key-file"]).collect()
    }

    /// `--tls`, and the arguments that give a tool these files.
    pub fn tool_args(&self) -> Vec<String> {
        self.named(["--cacert", "--cert", "--key"]).chain(["--tls".into()]).collect()
    }

    /// A client configuration that presents the shared certificate.
    pub fn client(&self) -> tls::Client {
        let mut options = tls::ClientOptions { ca_cert_file: self.ca(), ..Default::default() };
        (options.identity.cert_file, options.identity.key_file) = (self.cert(), self.key());
        options.load().expect("valid certificates")
    }

    fn named(&self, options: [&str; 3]) -> impl Iterator<Item = String> {
        let pairs = options.into_iter().zip([self.ca(), self.cert(), self.key()]);
        pairs.flat_map(|(option, path)| [option.into(), path])
    }

    fn path(&self, name: &str) -> String {
        self.dir.path(name).display().to_string()
    }
}

/// Makes every connection to a port use TLS, until it is dropped.
pub(crate) struct TlsPort(u16);

impl TlsPort {
    pub(crate) fn register(port: u16, certificates: &Certificates) -> Self {
        tls_ports().insert(port, certificates.client());
        TlsPort(port)
    }

    /// The client configuration for a port, if it is registered.
    pub(crate) fn client(port: u16) -> Option<tls::Client> {
        tls_ports().get(&port).cloned()
    }
}

impl Drop for TlsPort {
    fn drop(&mut self) {
        tls_ports().remove(&self.0);
    }
}

fn tls_ports() -> MutexGuard<'static, BTreeMap<u16, tls::Client>> {
    static PORTS: Mutex<BTreeMap<u16, tls::Client>> = Mutex::new(BTreeMap::new());
    PORTS.lock().unwrap_or_else(PoisonError::into_inner)
}
