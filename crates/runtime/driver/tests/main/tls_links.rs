//! What TLS adds to the contract: certificates, reloads and failed handshakes.

use crate::Script;
use driver::{Driver, Options};
use machine::{Action, ConnId, Event, ListenOn, NetError, Out, TlsLoaded, TlsSettings, Token};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};
use std::{fs, thread};

/// Settings with a new CA and a certificate for `name`.
pub(crate) fn settings(dir: &Path, name: &str) -> TlsSettings {
    let authority = tls::Authority::new("CA").unwrap();
    let issued = authority.issue(name).unwrap();
    let [ca_cert_file, own] = ["ca", "pem"].map(|end| format!("{}/{name}.{end}", dir.display()));
    fs::write(&ca_cert_file, authority.certificate()).unwrap();
    fs::write(&own, issued.certificate + &issued.key).unwrap();
    let mut settings = TlsSettings { ca_cert_file, ..TlsSettings::default() };
    (settings.server.cert_file, settings.server.key_file) = (own.clone(), own);
    settings
}

/// Runs a driver on a thread and returns its log.
fn spawn(
    settings: &TlsSettings,
    script: impl FnMut(Event<'_>, &mut Out) + Send + 'static,
) -> Receiver<String> {
    let (lines, log) = channel();
    let options = Options {
        log: Box::new(move |_, text| drop(lines.send(text.into()))),
        ..Options::default()
    };
    options.tls.load(settings).unwrap();
    thread::spawn(move || Driver::new(Script(script, None), options).unwrap().run());
    log
}

/// A server that greets a client with its common name, and loads `reloads[n]` on the byte `n`.
fn server(settings: &TlsSettings, reloads: Vec<TlsSettings>) -> (SocketAddr, Receiver<String>) {
    let ((bound, address), mut requester) = (channel(), ConnId(0));
    let log = spawn(settings, move |event, out| match event {
        Event::Started => {
            let on = ListenOn::Tls(([127, 0, 0, 1], 0).into());
            out.act(Action::Listen { token: Token(0), on, backlog: 16 });
        }
        Event::Listening { address, .. } => bound.send(address.unwrap()).unwrap(),
        Event::Accepted { conn, .. } => {
            let name = out.take_client_certificate().unwrap().common_name.unwrap();
            out.queue(conn, name.as_bytes());
        }
        Event::Received { conn, bytes } => {
            requester = conn;
            out.consumed(1);
            out.load_tls(reloads[usize::from(bytes[0])].clone());
        }
        Event::JobDone { result, .. } => {
            let is_loaded = result.downcast::<TlsLoaded>().unwrap().is_ok();
            out.queue(requester, if is_loaded { b"yes" } else { b"no" });
        }
        _ => {}
    });
    (address.recv().unwrap(), log)
}

fn connect(settings: &TlsSettings, address: SocketAddr) -> std::io::Result<tls::Stream> {
    let context = tls::Context::default();
    context.load(settings).unwrap();
    tls::Stream::new(TcpStream::connect(address)?, context.connect(None)?)
}

fn read(stream: &mut tls::Stream) -> String {
    let mut buffer = [0; 16];
    let count = stream.read(&mut buffer).unwrap();
    String::from_utf8_lossy(&buffer[..count]).into()
}

#[test]
fn a_reload_affects_only_new_connections_and_only_if_it_is_valid() {
    let _alone = crate::run_alone();
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| settings(dir.path(), name));
    let mut mismatched = new.clone();
    mismatched.server.key_file = old.server.key_file.clone();
    let (address, _log) = server(&old, vec![mismatched, new.clone()]);
    let mut first = connect(&old, address).unwrap();
    assert_eq!(read(&mut first), "old");
    first.write_all(&[0]).unwrap();
    assert_eq!(read(&mut first), "no");
    assert_eq!(read(&mut connect(&old, address).unwrap()), "old");
    first.write_all(&[1]).unwrap();
    assert_eq!(read(&mut first), "yes");
    assert_eq!(read(&mut connect(&new, address).unwrap()), "new");
    assert!(connect(&old, address).is_err());
}

fn connect_error(settings: &TlsSettings, to: SocketAddr) -> (NetError, Vec<String>) {
    let (failed, failure) = channel();
    let log = spawn(settings, move |event, out| match event {
        Event::Started => {
            let (token, to) = (Token(1), vec![to]);
            out.act(Action::ConnectTls { token, to, from: None, server_name: None });
        }
        Event::ConnectFailed { why, .. } => {
            failed.send(why).unwrap();
            out.act(Action::Exit { status: 0 });
        }
        _ => {}
    });
    (failure.recv().unwrap(), log.try_iter().collect())
}

#[test]
fn a_failed_handshake_is_logged_with_its_peer_and_cause() {
    let _alone = crate::run_alone();
    let dir = tempfile::tempdir().unwrap();
    let [own, other] = ["own", "other"].map(|name| settings(dir.path(), name));
    let (address, server_log) = server(&other, Vec::new());
    let (why, log) = connect_error(&own, address);
    assert_eq!(why, NetError::Tls);
    assert!(log[0].contains(&format!("{address} failed: certificate verify failed")), "{log:?}");
    assert!(server_log.recv().unwrap().contains("does not trust the CA"));
    let closing = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = closing.local_addr().unwrap();
    thread::spawn(move || drop(closing.accept()));
    assert_eq!(connect_error(&own, address).0, NetError::Reset);
}
