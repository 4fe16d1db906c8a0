//! Tests with real sockets.

use super::*;
use axum::routing::{get, post};
use axum::{Extension, Router};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Barrier;

/// A timeout that no test waits for.
const PATIENT: Limits = Limits { timeout: Duration::from_secs(3600), ..LIMITS };
const PARTIAL_HEAD: &str = "GET /peer HTTP/1.1\r\nHo";
const PARTIAL_BODY: &str = "POST /echo HTTP/1.1\r\nContent-Length: 9\r\n\r\nab";

fn start(limits: Limits, router: Router) -> (Server, SocketAddr) {
    let router = router
        .route("/peer", get(async |Extension(Peer(peer))| peer.ip().to_string()))
        .route("/echo", post(async |body: String| body));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    (serve_within(limits, "test", vec![listener], router).unwrap(), address)
}

fn send(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

fn request(address: SocketAddr, line: &str, body: &str) -> TcpStream {
    let head = format!("Connection: close\r\nContent-Length: {}", body.len());
    send(address, &format!("{line} HTTP/1.1\r\n{head}\r\n\r\n{body}"))
}

/// What the server sends until it closes the connection.
fn response(mut stream: TcpStream) -> String {
    let mut text = Vec::new();
    if let Err(error) = stream.read_to_end(&mut text) {
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
    String::from_utf8(text).unwrap()
}

#[test]
fn idle_and_slow_clients_displace_neither_new_clients_nor_running_handlers() {
    let barrier = Arc::new(Barrier::new(2));
    let shared = Arc::clone(&barrier);
    let work = move || {
        shared.wait();
        shared.wait();
        "finished"
    };
    let (_server, address) = start(PATIENT, Router::new().route("/job", get(|| blocking(work))));
    let job = request(address, "GET /job", "");
    barrier.wait();
    let texts = ["", PARTIAL_HEAD, PARTIAL_BODY].into_iter().cycle();
    let mut slow: Vec<_> =
        texts.take(3 * LIMITS.connections).map(|text| send(address, text)).collect();
    assert!(response(request(address, "GET /peer", "")).ends_with("\r\n127.0.0.1"));
    for displaced in slow.drain(..2 * LIMITS.connections) {
        assert_eq!(response(displaced), "");
    }
    barrier.wait();
    assert!(response(job).ends_with("finished"));
}

#[test]
fn an_unfinished_request_and_an_idle_connection_time_out() {
    let limits = Limits { timeout: Duration::from_millis(200), ..LIMITS };
    let (_server, address) = start(limits, Router::new());
    let [silent, head, body, kept_alive] =
        ["", PARTIAL_HEAD, PARTIAL_BODY, "GET /peer HTTP/1.1\r\n\r\n"]
            .map(|text| send(address, text))
            .map(response);
    assert_eq!([silent, head], ["", ""]);
    // Either is empty if this thread was slower than the timeout.
    assert!(body.is_empty() || body.starts_with("HTTP/1.1 408"), "{body}");
    assert!(kept_alive.is_empty() || kept_alive.starts_with("HTTP/1.1 200"), "{kept_alive}");
}

#[test]
fn a_large_body_is_rejected() {
    let (_server, address) = start(PATIENT, Router::new());
    let largest = "x".repeat(LIMITS.bytes);
    assert!(response(request(address, "POST /echo", &largest)).ends_with(&largest));
    let larger = response(request(address, "POST /echo", &(largest + "x")));
    assert!(larger.starts_with("HTTP/1.1 413"), "{larger}");
}

#[test]
fn large_headers_are_rejected() {
    let (_server, address) = start(PATIENT, Router::new());
    let head = "GET /peer HTTP/1.1\r\nConnection: close\r\nX: ";
    let status = |bytes: usize| {
        let text = format!("{head}{}\r\n\r\n", "x".repeat(bytes - head.len() - 4));
        response(send(address, &text))
    };
    assert!(status(LIMITS.bytes).starts_with("HTTP/1.1 200"));
    for bytes in [LIMITS.bytes + 1, LIMITS.bytes + 4096] {
        assert!(!status(bytes).starts_with("HTTP/1.1 200"), "{bytes}");
    }
}

#[test]
fn dropping_the_server_closes_its_sockets() {
    let (server, address) = start(PATIENT, Router::new());
    let idle = send(address, "");
    assert!(response(request(address, "GET /none", "")).starts_with("HTTP/1.1 404"));
    drop(server);
    assert_eq!(response(idle), "");
    assert!(TcpStream::connect(address).is_err());
}
