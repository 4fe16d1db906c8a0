//! Fixtures for the tests in the modules named `saving`.

use testkit::Server;
use wire::value::Value;

/// Keys and values that cover each RDB string encoding.
pub(crate) fn sample() -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut pairs: Vec<(Vec<u8>, Vec<u8>)> =
        ["", "0", "-1", "127", "128", "-32769", "2147483648", "007", "9223372036854775807", "abc"]
            .into_iter()
            .map(|value| (format!("k{value}").into_bytes(), value.into()))
            .collect();
    pairs.push((b"\0\r\n\xff".to_vec(), b"\xff\0".to_vec()));
    pairs.push((b"repeated".to_vec(), b"ab".repeat(50_000)));
    pairs.push((b"large".to_vec(), (0..3_000_000u64).map(|n| ((n * n) >> 7) as u8).collect()));
    pairs.push((vec![b'n'; 20_000], b"a long name".to_vec()));
    pairs
}

pub(crate) fn store(server: &Server) {
    let mut client = server.client();
    for (key, value) in sample() {
        assert_eq!(client.call(&[&b"SET"[..], &key, &value]), "+OK");
    }
    for line in ["SET volatile 1 EX 100000", "SELECT 9", "SET nine 9"] {
        assert_eq!(client.line(line), "+OK");
    }
}

pub(crate) fn assert_stored(server: &Server) {
    let mut client = server.client();
    for (key, value) in sample() {
        let shown = key[..key.len().min(40)].escape_ascii().to_string();
        let got = client.ask(&[&b"GET"[..], &key]);
        assert!(got == Value::Bulk(value), "other bytes under {shown}");
    }
    assert!(client.info("db0").starts_with(&format!("keys={},expires=1", sample().len() + 1)));
    assert_eq!(client.line("GET volatile"), "1");
    assert_eq!(client.line("SELECT 9"), "+OK");
    assert_eq!(client.line("GET nine"), "9");
    assert_eq!(client.line("DBSIZE"), ":1");
}
