//! Certificates and keys as the `openssl` command makes them, in real handshakes.

#[path = "peers/generated_chains.rs"]
mod generated_chains;

use machine::{ClientAuth, TlsIdentity, TlsSettings};
use std::io::{ErrorKind, IoSlice};
use std::os::unix::net::UnixStream;
use std::process::Command;
use tempfile::TempDir;
use tls::{Context, Session};

/// `root NAME [OPTION...]` makes a self-signed certificate, and `sign NAME CA [EXTENSION...]` one
/// that has only a common name; without extensions, it has version 1 before OpenSSL 3.2.
const FUNCTIONS: &str = r#"
key() { [ -f $1.key ] || openssl ecparam -genkey -name prime256v1 -out $1.key; }
root() { n=$1; shift; key $n; openssl req -x509 -key $n.key -subj /CN=$n -out $n.crt "$@"; }
request() { key $1; openssl req -new -key $1.key -subj "/O=Test/CN=$1"; }
sign() {
    n=$1; ca=$2; shift 2; printf '%s\n' "$@" > extensions
    request $n | openssl x509 -req -CA $ca.crt -CAkey $ca.key -set_serial 0x80ab -days ${DAYS:-9} \
        ${1:+-extfile extensions} $DIGEST -out $n.crt
}
CA=basicConstraints=critical,CA:TRUE
"#;

struct Files(TempDir);

impl Files {
    fn make(script: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut shell = Command::new("sh");
        let output = shell.arg("-ec").arg([FUNCTIONS, script].concat()).current_dir(&dir).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Files(dir)
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Presents `NAME.crt` and trusts `ca.crt`.
    fn settings(&self, name: &str) -> TlsSettings {
        let [cert_file, key_file] = ["crt", "key"].map(|end| self.path(&format!("{name}.{end}")));
        let server = TlsIdentity { cert_file, key_file, key_pass: "secret".into() };
        TlsSettings { server, ca_cert_file: self.path("ca.crt"), ..TlsSettings::default() }
    }
}

/// Returns both ends, the server first, or the first error of either.
fn handshake(
    server: &TlsSettings,
    client: &TlsSettings,
) -> Result<[(Session, UnixStream); 2], String> {
    let (accepting, connecting) = (Context::default(), Context::default());
    accepting.load(server).and(connecting.load(client))?;
    let (near, far) = UnixStream::pair().unwrap();
    let mut ends = [(accepting.accept().unwrap(), near), (connecting.connect(None).unwrap(), far)];
    for _ in 0..4 {
        for (session, socket) in &mut ends {
            socket.set_nonblocking(true).unwrap();
            match session.handshake(socket) {
                Err(error) if error.kind() != ErrorKind::WouldBlock => {
                    return Err(error.to_string());
                }
                _ => {}
            }
        }
    }
    for (session, socket) in ends.iter_mut() {
        session.handshake(socket).unwrap();
    }
    Ok(ends)
}

#[track_caller]
fn assert_fails(server: &TlsSettings, client: &TlsSettings, cause: &str) {
    let error = handshake(server, client).err().unwrap_or("it was accepted".into());
    assert!(error.contains(cause), "expected {cause:?}: {error}");
}

#[test]
fn certificates_that_redis_accepts_work_on_both_sides() {
    for script in [
        "root ca; sign node ca",
        "openssl genrsa -traditional -out ca.key 2048; cp ca.key node.key; root ca; sign node ca",
        "openssl genpkey -algorithm ed25519 -out node.key; root ca; sign node ca",
        "openssl ecparam -genkey -name secp521r1 -out ca.key; cp ca.key node.key; \
         root ca; DIGEST=-sha512 sign node ca",
        "key ca; request ca | openssl x509 -req -signkey ca.key -out ca.crt; sign node ca",
        "root node; cp node.crt ca.crt",
        "root ca; sign mid ca $CA; sign node mid; cat mid.crt ca.crt >> node.crt",
        "root ca; sign mid ca $CA; sign node mid; cat mid.crt >> ca.crt",
        "root ca; sign node ca extendedKeyUsage=serverAuth,clientAuth keyUsage=digitalSignature",
        "root ca; sign node ca; cat node.key node.crt > all; cp all node.key; cp all node.crt",
        r"root ca; sign node ca; sed -i 's/$/\r/; 1s/^/\xef\xbb\xbf/' *.crt node.key",
        "root ca; sign node ca; openssl x509 -text -trustout -in ca.crt > text; mv text ca.crt",
        "root ca; sign node ca; openssl pkey -in node.key -aes192 -passout pass:secret > k; \
         mv k node.key",
        "root ca; sign node ca; openssl pkey -in node.key -des3 -passout pass:secret > k; \
         mv k node.key",
        "root ca; sign node ca; openssl pkcs8 -topk8 -in node.key -v1 PBE-SHA1-3DES \
         -passout pass:secret > k; mv k node.key",
        "root ca; sign node ca; openssl pkcs8 -topk8 -in node.key -scrypt \
         -passout pass:secret > k; mv k node.key",
        "root ca; sign old ca $CA; mv old.crt stale; rm old.key; sign old ca $CA; sign node old; \
         cat stale old.crt >> ca.crt",
        "root ca -addext 'nameConstraints=permitted;DNS:a.test'; \
         sign node ca subjectAltName=DNS:a.test",
    ] {
        let files = Files::make(script);
        for protocols in ["TLSv1.2", "TLSv1.3"] {
            let settings = TlsSettings { protocols: protocols.into(), ..files.settings("node") };
            let ends =
                handshake(&settings, &settings).unwrap_or_else(|why| panic!("{script}: {why}"));
            assert_eq!(ends[0].0.peer_certificate().unwrap().common_name.unwrap(), "node");
        }
    }
}

#[test]
fn a_ca_file_needs_no_root_and_may_repeat_a_name() {
    for script in [
        "root top; sign ca top $CA; sign node ca",
        "root top; sign node top; cp node.crt ca.crt",
        "root old -subj /CN=ca; root new -subj /CN=ca; sign node new; cat old.crt new.crt > ca.crt",
        "selfsigned() { key $1; openssl req -new -key $1.key -subj /CN=node | \
         openssl x509 -req -signkey $1.key -out $1.crt; }; selfsigned other; selfsigned node; \
         cat other.crt node.crt > ca.crt",
    ] {
        let files = Files::make(script);
        let settings = files.settings("node");
        handshake(&settings, &settings).unwrap_or_else(|why| panic!("{script}: {why}"));
    }
}

#[test]
fn a_server_sends_the_intermediate_that_has_signed_its_certificate() {
    let files = Files::make(
        "root ca; cp ca.crt root.crt; sign mid ca $CA; mv mid.crt old; rm mid.key; \
         sign mid ca $CA; sign node mid; cat old mid.crt >> ca.crt",
    );
    let server = TlsSettings { auth_clients: ClientAuth::No, ..files.settings("node") };
    let client = TlsSettings { ca_cert_file: files.path("root.crt"), ..server.clone() };
    handshake(&server, &client).unwrap();
}

#[test]
fn invalid_chains_are_rejected_on_both_sides() {
    let chain = "sign bad mid; cat mid.crt >> bad.crt";
    for (script, cause) in [
        ("root bad".into(), "not a trusted CA"),
        ("root other; sign bad other; cat other.crt >> bad.crt".into(), "not a trusted CA"),
        ("root other -subj /CN=ca; sign bad other".into(), "not signed by the CA"),
        ("DAYS=-1 sign bad ca".into(), "expired"),
        ("DIGEST=-sha1 sign bad ca".into(), "unsupported signature algorithm"),
        ("sign bad ca extendedKeyUsage=codeSigning".into(), "extendedKeyUsage"),
        ("sign bad ca keyUsage=cRLSign".into(), "keyUsage"),
        ("sign bad ca nsCertType=email".into(), "nsCertType"),
        ("sign bad ca 1.2.3.4=critical,ASN1:NULL".into(), "critical extension"),
        (format!("sign mid ca; {chain}"), "CA:TRUE"),
        (format!("sign mid ca; {chain}; cat mid.crt >> ca.crt"), "CA:TRUE"),
        (format!("sign mid ca basicConstraints=CA:FALSE; {chain}"), "CA:TRUE"),
        (format!("sign mid ca $CA keyUsage=digitalSignature; {chain}"), "keyCertSign"),
        (format!("(DAYS=-1 sign mid ca $CA); {chain}"), "expired"),
        (
            format!("sign top ca $CA,pathlen:0; sign mid top $CA; {chain}; cat top.crt >> bad.crt"),
            "fewer intermediate",
        ),
        (
            "sign mid ca $CA 'nameConstraints=permitted;DNS:a.test'; \
          sign bad mid subjectAltName=DNS:b.test; cat mid.crt >> bad.crt"
                .into(),
            "name constraints",
        ),
    ] as [(String, &str); _]
    {
        let files = Files::make(&format!("root ca; sign node ca; {script}"));
        assert_fails(&files.settings("bad"), &files.settings("node"), cause);
        assert_fails(&files.settings("node"), &files.settings("bad"), cause);
    }
}

#[test]
fn client_certificates_follow_tls_auth_clients() {
    let files = Files::make(
        "root ca; root bad; sign server ca nsCertType=server; \
         sign client ca nsCertType=client subjectAltName=DNS:a.test,URI:urn:alice",
    );
    let server = |auth_clients| TlsSettings { auth_clients, ..files.settings("server") };
    let anonymous = TlsSettings { server: TlsIdentity::default(), ..files.settings("") };
    let names = |auth, client| handshake(&server(auth), client).unwrap()[0].0.peer_certificate();
    let separate =
        TlsSettings { client: files.settings("client").server, ..files.settings("server") };
    assert_eq!(names(ClientAuth::Optional, &separate).unwrap().uris, ["urn:alice"]);
    assert_eq!(names(ClientAuth::Optional, &anonymous), None);
    assert_eq!(names(ClientAuth::No, &separate), None);
    assert_fails(&server(ClientAuth::Yes), &anonymous, "sent no certificate");
    assert_fails(
        &server(ClientAuth::Yes),
        &files.settings("server"),
        "may not be used by a client",
    );
    assert_fails(&server(ClientAuth::Optional), &files.settings("bad"), "not a trusted CA");
}

#[test]
fn a_certificate_that_peers_will_reject_loads_with_a_warning() {
    let files = Files::make("root ca; sign good ca; DIGEST=-sha1; sign node ca");
    let warnings = |name| Context::default().load(&files.settings(name)).unwrap().warnings;
    assert_eq!(warnings("good"), [""; 0]);
    assert!(warnings("node").concat().contains(&files.path("node.crt")));
    assert_fails(&files.settings("node"), &files.settings("good"), "unsupported signature");
}

#[test]
fn load_errors_name_the_file_and_the_cause() {
    for (script, file, cause) in [
        ("rm node.crt", "node.crt", "No such file"),
        ("rm node.crt; mkfifo node.crt", "node.crt", "not a regular file"),
        ("openssl x509 -in node.crt -outform der > d; mv d node.crt", "node.crt", "PEM format"),
        ("sed -i 3d ca.crt", "ca.crt", "malformed"),
        ("cp ca.key node.key", "node.key", "does not match"),
        ("openssl genrsa -out node.key 1024", "node.key", "2048"),
        (
            "openssl pkey -in ca.key -aes256 -passout pass:other > node.key",
            "node.key",
            "wrong passphrase",
        ),
        (
            "openssl ec -in ca.key -aes256 -passout pass:secret > node.key",
            "node.key",
            "pkcs8 -topk8",
        ),
    ] {
        let files = Files::make(&format!("root ca; sign node ca; {script}"));
        let error = Context::default().load(&files.settings("node")).unwrap_err();
        assert!(error.contains(&files.path(file)) && error.contains(cause), "{script}: {error}");
    }
}

#[test]
fn a_ca_directory_trusts_only_indexed_files() {
    let files = Files::make(
        "root ca; sign node ca; root bad; mkdir cas; cp ca.crt cas; openssl rehash cas; \
         cp bad.crt cas",
    );
    let (ca_cert_file, ca_cert_dir) = (String::new(), files.path("cas"));
    let settings = TlsSettings { ca_cert_file, ca_cert_dir, ..files.settings("node") };
    assert!(handshake(&settings, &settings).is_ok());
    assert_fails(&settings, &files.settings("bad"), "not a trusted CA");
    let info = Context::default().load(&settings).unwrap();
    assert_eq!(info.server.as_ref().unwrap().serial, "80AB");
    assert!(info.server.unwrap().not_after_s < info.ca.unwrap().not_after_s);
}

#[test]
fn cipher_strings_select_suites() {
    let files = Files::make("root ca; sign node ca");
    let with = |ciphers: &str| TlsSettings {
        ciphers: ciphers.into(),
        protocols: "TLSv1.1 tlsv1.2".into(),
        ..files.settings("node")
    };
    let client = with("ECDHE-ECDSA-AES128-GCM-SHA256");
    for ciphers in [
        "DEFAULT:!MEDIUM",
        "HIGH:!aNULL:!RSA:@STRENGTH",
        "EECDH+AESGCM",
        "ALL:-AES:AES128",
        "DEFAULT@SECLEVEL=2",
    ] {
        assert!(handshake(&with(ciphers), &client).is_ok(), "{ciphers}");
    }
    for ciphers in ["DEFAULT:-AES128", "ECDHE+CHACHA20", "ALL:!AES:AES128"] {
        assert_fails(&with(ciphers), &client, "in common");
    }
    assert_fails(&with("AES128-SHA256"), &client, "Failed to configure ciphers: AES128-SHA256");
    let only = |suite: &str| TlsSettings { ciphersuites: suite.into(), ..files.settings("node") };
    assert_fails(&only("TLS_AES_128_GCM_SHA256"), &only("TLS_AES_256_GCM_SHA384"), "in common");
}

#[test]
fn data_precedes_the_end_and_a_short_read_leaves_nothing() {
    let files = Files::make("root ca; sign node ca");
    let [(mut reader, mut near), (mut writer, mut far)] =
        handshake(&files.settings("node"), &files.settings("node")).unwrap();
    let sent: Vec<u8> = (0..50_000u32).map(|n| (n % 251) as u8).collect();
    assert_eq!(writer.write(&mut far, &[IoSlice::new(&sent)]).unwrap(), sent.len());
    writer.close(&mut far);
    let mut received = Vec::new();
    for (most, expected) in [(1, 1), (20_000, 20_000), (60_000, 29_999), (1, 0)] {
        let count = reader.read(&mut near, most, true, |bytes| received.extend_from_slice(bytes));
        assert_eq!(count.unwrap(), expected);
    }
    assert_eq!(received, sent);
}
