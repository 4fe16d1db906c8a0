//! Generated chains of a root, an intermediate and a leaf get the verdict that Redis gives them.

use super::{Files, handshake};
use machine::{ClientAuth, Rng, TlsIdentity, TlsSettings};
use std::io::IoSlice;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use testkit::{Certificates, Program, ServerOptions, ports};
use tls::{ClientOptions, Context};

/// `issue NAME ISSUER SUBJECT` reads the options and the extensions from `NAME_*` variables.
const SCRIPT: &str = r#"
issue() {
    key $1; eval "options=\$$1_options extensions=\$$1_extensions"
    printf '%s\n' $extensions '[dn]' 'O=Test' > extensions
    [ $1 = $2 ] && signer="-signkey $1.key" || signer="-CA $2.crt -CAkey $2.key"
    openssl req -new -key $1.key -subj "$3" | openssl x509 -req $signer -set_serial 7 -days 9 \
        $options ${extensions:+-extfile extensions} -out $1.crt
}
issue top top /O=Test/CN=top
issue mid top /O=Test/CN=mid
issue leaf mid "$subject"
"#;
const DEFAULTS: &str = "top_extensions=$CA mid_extensions=$CA subject=/O=Test/CN=leaf";

/// Shell assignments for `top` and `mid`, with `@` for the name.
const CA_VARIANTS: [&str; 22] = [
    "@_options='-days -1'",
    "@_options=-sha1",
    "@_options=-sha224",
    "openssl genrsa -out @.key 1024",
    "openssl genpkey -algorithm ed25519 -out @.key",
    "@_extensions=",
    "@_extensions=keyUsage=keyCertSign",
    "@_extensions='keyUsage=keyCertSign extendedKeyUsage=serverAuth'",
    "@_extensions=basicConstraints=CA:FALSE",
    "@_extensions=$CA,pathlen:0",
    "@_extensions=$CA,pathlen:1",
    r#"@_extensions="$CA keyUsage=digitalSignature""#,
    r#"@_extensions="$CA extendedKeyUsage=serverAuth""#,
    r#"@_extensions="$CA extendedKeyUsage=clientAuth""#,
    r#"@_extensions="$CA 1.2.3.4=critical,ASN1:NULL""#,
    r#"@_extensions="$CA crlDistributionPoints=critical,URI:urn:crl""#,
    r#"@_extensions="$CA nameConstraints=permitted;DNS:a.test""#,
    r#"@_extensions="$CA nameConstraints=excluded;DNS:a.test""#,
    r#"@_extensions="$CA nameConstraints=critical,permitted;URI:a.test""#,
    r#"@_extensions="$CA nameConstraints=permitted;email:a.test""#,
    r#"@_extensions="$CA nameConstraints=permitted;dirName:dn""#,
    r#"@_extensions="$CA nameConstraints=permitted;IP:10.0.0.0/255.0.0.0""#,
];
/// Leaves that are valid unless a CA constrains their names.
const NAMES: [&str; 7] = [
    "",
    "subject=/O=Other/CN=b.test",
    "leaf_extensions=subjectAltName=DNS:a.test,IP:10.0.0.1",
    "leaf_extensions=subjectAltName=DNS:b.test,IP:11.0.0.1",
    "leaf_extensions=subjectAltName=URI:spiffe://a.test/app,email:x@a.test",
    "leaf_extensions=subjectAltName=URI:spiffe://b.test/app,email:x@b.test",
    "leaf_extensions=$CA",
];
const LEAF_VARIANTS: [&str; 11] = [
    "leaf_options='-days -1'",
    "leaf_options=-sha1",
    "openssl genrsa -out mid.key 2048; leaf_options='-sigopt rsa_padding_mode:pss'",
    "openssl genrsa -out mid.key 2048; leaf_options='-sha1 -sigopt rsa_padding_mode:pss'",
    "leaf_extensions=extendedKeyUsage=serverAuth",
    "leaf_extensions=extendedKeyUsage=clientAuth",
    "leaf_extensions=extendedKeyUsage=anyExtendedKeyUsage",
    "leaf_extensions=keyUsage=digitalSignature,cRLSign",
    "leaf_extensions=nsCertType=server",
    "leaf_extensions=1.2.3.4=critical,ASN1:NULL",
    "leaf_extensions=crlDistributionPoints=critical,URI:urn:crl",
];
/// What the verifier trusts, in `ca.crt`, and what the peer sends after its leaf.
const LAYOUTS: [&str; 3] = [
    "cp top.crt ca.crt; cat mid.crt >> leaf.crt",
    "cat mid.crt top.crt > ca.crt",
    "cp top.crt ca.crt; cat mid.crt top.crt >> leaf.crt",
];
const OTHER_LAYOUTS: [&str; 10] = [
    "cp top.crt ca.crt",
    "cp good.crt ca.crt; cat mid.crt top.crt >> leaf.crt",
    "openssl x509 -in top.crt -addreject clientAuth | cat mid.crt - > ca.crt",
    "openssl x509 -in mid.crt -addreject serverAuth | cat top.crt - > ca.crt; \
     cat mid.crt >> leaf.crt",
    "openssl x509 -in top.crt -addreject emailProtection | cat mid.crt - > ca.crt",
    "openssl x509 -in top.crt -addreject anyExtendedKeyUsage | cat mid.crt - > ca.crt",
    "openssl x509 -in top.crt -addtrust serverAuth | cat mid.crt - > ca.crt",
    "openssl x509 -in top.crt -addtrust anyExtendedKeyUsage | cat mid.crt - > ca.crt",
    "issue top top /O=TEST/CN=Top; cat mid.crt top.crt > ca.crt",
    "cp top.crt new; top_options='-days -1'; issue top top /O=Test/CN=top; \
     cat top.crt new mid.crt > ca.crt",
];

/// The variant and the layout of each chain.
fn chains() -> Vec<(String, &'static str)> {
    let mut rng = Rng::new(1);
    let mut pick = |choices: &[&'static str]| choices[rng.below(choices.len() as u64) as usize];
    let mut chains = Vec::from(OTHER_LAYOUTS.map(|layout| (String::new(), layout)));
    chains.extend(LEAF_VARIANTS.map(|variant| (variant.into(), pick(&LAYOUTS))));
    for variant in CA_VARIANTS {
        chains.push((variant.replace('@', "top"), LAYOUTS[1]));
        chains.extend(["top", "mid"].map(|ca| (variant.replace('@', ca), pick(&LAYOUTS))));
        for name in NAMES[1..].iter().filter(|_| variant.contains("nameConstraints")) {
            let variant = variant.replace('@', pick(&["top", "mid"]));
            chains.push((format!("{variant}; {name}"), pick(&LAYOUTS)));
        }
    }
    for _ in 0..20 {
        let [top, mid] = ["top", "mid"].map(|ca| pick(&CA_VARIANTS[9..]).replace('@', ca));
        chains.push((format!("{top}; {mid}; {}", pick(&NAMES)), pick(&LAYOUTS)));
    }
    chains
}

#[test]
fn verdicts_equal_those_of_redis_in_both_roles() {
    let (own, port) = (Certificates::generate(), ports::reserve());
    let options = ServerOptions::new(Program::Redis).args(&["--tls-port", &port.to_string()]);
    let redis =
        options.args(&own.server_args().iter().map(String::as_str).collect::<Vec<_>>()).start();
    let (chains, mut accepted, mut differences) = (chains(), 0, Vec::new());
    let shared = Files::make("root good; key top; key mid; key leaf");
    let start = format!("cp {}* .; {DEFAULTS}", shared.path(""));
    let checked = Vec::from_iter(testkit::sampling::cases(chains.len(), 0).map(|at| &chains[at]));
    for (variant, layout) in &checked {
        let files = Files::make(&format!("{start}\n{variant}\n{SCRIPT}\n{layout}"));
        let (ca_cert_file, auth_clients) = (String::new(), ClientAuth::No);
        let leaf = TlsSettings { ca_cert_file, auth_clients, ..files.settings("leaf") };
        let ca = files.path("ca.crt");
        assert_eq!(redis.client().call(&["CONFIG", "SET", "tls-ca-cert-file", &ca]), "+OK");
        let theirs = [redis_cli_accepts(&leaf, &ca), redis_accepts(&leaf.server, port)];
        let trusts_good = TlsSettings { ca_cert_file: files.path("good.crt"), ..leaf.clone() };
        let verifier = files.settings("good");
        let ours =
            [handshake(&leaf, &verifier), handshake(&verifier, &trusts_good)].map(Result::err);
        accepted += theirs.iter().filter(|is_accepted| **is_accepted).count();
        if ours.each_ref().map(Option::is_none) != theirs {
            differences.push(format!("{variant}; {layout}: Redis {theirs:?}, Holdfast {ours:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    // Each chain has two verdicts, and both outcomes must be frequent.
    let least = 50 * checked.len() / chains.len();
    assert!(chains.len() >= 100 && (least..2 * checked.len() - least).contains(&accepted));
}

/// Whether `redis-cli` completes a handshake with a server that has these settings.
fn redis_cli_accepts(server: &TlsSettings, ca: &str) -> bool {
    let (context, listener) = (Context::default(), TcpListener::bind("127.0.0.1:0").unwrap());
    context.load(server).unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let mut command = Command::new("redis-cli");
    command.args(["--tls", "--cacert", ca, "-p", &port, "PING"]).stderr(Stdio::null());
    let mut cli = command.spawn().unwrap();
    let is_accepted =
        context.accept().unwrap().handshake(&mut listener.accept().unwrap().0).is_ok();
    drop(listener);
    cli.wait().unwrap();
    is_accepted
}

/// Whether `redis-server` answers a client that has this certificate.
fn redis_accepts(identity: &TlsIdentity, port: u16) -> bool {
    let options =
        ClientOptions { identity: identity.clone(), insecure: true, ..Default::default() };
    let mut session = options.load().unwrap().connect(None).unwrap();
    let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let mut reply = Vec::new();
    let mut ping = || {
        session.handshake(&mut socket)?;
        session.write(&mut socket, &[IoSlice::new(b"PING\r\n")])?;
        session.read(&mut socket, 1, true, |bytes| reply.extend_from_slice(bytes))
    };
    ping().is_ok() && reply == b"+"
}
