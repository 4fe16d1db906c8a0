//! Protocol errors. Where Redis's reply is defined, Holdfast's is the same.

use testkit::client::{request, requests};
use testkit::{Program, Server};

/// Returns all that a server replies to these bytes, and checks that it then closes the connection.
fn answer(server: &Server, bytes: &[u8]) -> String {
    let mut client = server.client();
    // The server may close before it has read everything.
    let _ = std::io::Write::write_all(&mut client.stream, bytes);
    client.finish();
    client.rest()
}

fn peers(arguments: &[&str]) -> (Server, Server) {
    (Server::with(arguments), Program::Redis.start_with(arguments))
}

/// Sends each input to both servers; neither may run anything after a framing error.
fn assert_same(inputs: &[Vec<u8>]) {
    let (ours, theirs) = &peers(&["--save", ""]);
    for server in [ours, theirs] {
        server.client().ok("SET unharmed yes");
    }
    for input in inputs {
        let shown = input[..input.len().min(100)].escape_ascii().to_string();
        assert_eq!(answer(ours, input), answer(theirs, input), "after {shown}");
    }
    for server in [ours, theirs] {
        assert_eq!(server.client().line("GET unharmed"), "yes");
    }
}

const RAW: &[&str] = &[
    "*-2\r\nPING\r\n",
    "*0\r\nPING\r\n",
    "*\r\nPING\r\n",
    "*x\r\nPING\r\n",
    "*1 \r\nPING\r\n",
    "* 1\r\n",
    "*+1\r\n$4\r\nPING\r\n",
    "*01\r\n$4\r\nPING\r\n",
    "*2147483648\r\nPING\r\n",
    "*99999999999999999999\r\n",
    "*1\r\n$-1\r\nPING\r\n",
    "*1\r\n$x\r\n",
    "*1\r\n$\r\n",
    "*1\r\n$ 4\r\n",
    "*1\r\n$+4\r\nPING\r\n",
    "*1\r\n$04\r\nPING\r\n",
    "*1\r\n$536870913\r\n",
    "*1\r\n$99999999999999999999\r\n",
    "*1\r\n:1\r\n",
    "*1\r\n\r\n",
    "*1\r\nPING\r\n",
    "*1\r\n+PING\r\n",
    "*1\n$4\nPING\n",
    "*1\r\n$4\r\nPING\n\nPING\r\n",
    "*1\r\n$4\r\nPINGxxPING\r\n",
    "*1\r\n$4\r\nPING",
    "*1\r\n$4\r\nPI",
    "*1\r\n$4",
    "*",
    "PING",
    "*3\r\n$3\r\nSET\r\n$8\r\nunharmed\r\n$2\r\nno",
    "ECHO 'a\r\nPING\r\n",
    "ECHO \"a\r\n",
    "ECHO 'b'c\r\n",
    "ECHO \"a\"b\r\n",
    "ECHO '' \r\nECHO 'a\\'b'\r\nECHO \"\\x41\\q\"\r\nECHO a\"b c\"\r\n",
    "PING\rx\n",
    "PING\n\r\nPING\r\n",
    "POST / HTTP/1.1\r\nHost: localhost\r\n\r\nSET unharmed no\r\n",
    "Host: localhost\r\nSET unharmed no\r\n",
];

#[test]
fn broken_framing_is_answered_as_redis_answers_it() {
    let mut inputs: Vec<Vec<u8>> = RAW.iter().map(|text| text.as_bytes().to_vec()).collect();
    inputs.push("x".repeat(70 << 10).into_bytes());
    inputs.push(format!("*{}", "1".repeat(70 << 10)).into_bytes());
    inputs.push(format!("*1\r\n${}", "1".repeat(70 << 10)).into_bytes());
    // What came before the error is answered first.
    for text in RAW.iter().take(20) {
        inputs.push([requests(["ECHO first"]), text.as_bytes().to_vec()].concat());
    }
    assert_same(&inputs);
}

#[test]
fn unauthenticated_clients_get_the_replies_of_redis() {
    let (ours, theirs) = peers(&["--save", "", "--requirepass", "secret"]);
    let lines = [
        "PING",
        "GET a",
        "GET",
        "NOSUCH a",
        "CONFIG NOSUCH",
        "QUIT",
        "RESET",
        "HELLO 9",
        "AUTH bad",
        "AUTH default bad",
        "AUTH nobody secret",
        "AUTH a b c",
        "CLIENT ID",
    ];
    let mut inputs: Vec<Vec<u8>> = lines.iter().map(|line| requests([*line])).collect();
    inputs.extend([b"*11\r\n".to_vec(), b"*10\r\n$16385\r\n".to_vec(), b"PING\r\n".to_vec()]);
    inputs.push(requests(["AUTH secret", "GET a", "RESET", "GET a"]));
    for input in &inputs {
        let shown = input.escape_ascii().to_string();
        assert_eq!(answer(&ours, input), answer(&theirs, input), "after {shown}");
    }
}

#[test]
fn invalid_requests_get_the_replies_of_redis() {
    let mut inputs: Vec<Vec<u8>> = include_str!("wrong_requests.txt")
        .lines()
        .map(|line| requests([line, "ECHO next"]))
        .collect();
    let (long, odd) = ("x".repeat(300), "a\r\nb\t\x07");
    for args in [
        vec![""],
        vec!["NOSUCH", &long, "y"],
        vec![&long, "y"],
        vec!["CONFIG", &long],
        vec![odd, odd],
        vec!["CONFIG", odd],
        vec!["CLIENT", "SETNAME", "a b"],
        vec!["HELLO", "2", "SETNAME", odd],
        vec!["SELECT", ""],
        vec!["CONFIG", "SET", "save", "60"],
        vec!["CONFIG", "SET", "save", "60 x"],
    ] {
        inputs.push([request(&args), requests(["ECHO next"])].concat());
    }
    inputs.push(request(&["NOSUCH"; 60]));
    assert_same(&inputs);
}
