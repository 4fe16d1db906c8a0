//! A client that can also misbehave: it sends any bytes and shows replies as text.

use crate::TIMEOUT;
use crate::connection::{Connection, field};
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};
use wire::value::Value;

/// A connection that panics at any failure.
pub struct Client(Connection);

impl Deref for Client {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.0
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Connection {
        &mut self.0
    }
}

impl Client {
    /// Connects to a port of this machine.
    pub fn connect(port: u16) -> Self {
        Self::from_stream(TcpStream::connect(("127.0.0.1", port)).expect("a connection"))
    }

    /// Uses a connection that exists.
    pub fn from_stream(stream: TcpStream) -> Self {
        Client(Connection::from_stream(stream, TIMEOUT).expect("socket options"))
    }

    /// Sends bytes as they are.
    pub fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the server reads");
    }

    /// Sends one request and reads its reply.
    pub fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Value {
        self.send(&request(args));
        self.read()
    }

    /// The same, with the reply as [`show`] writes it.
    pub fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> String {
        show(&self.ask(args))
    }

    /// The same, with the request in words separated by spaces.
    pub fn line(&mut self, words: &str) -> String {
        self.call(&words.split(' ').collect::<Vec<_>>())
    }

    /// The same for an integer.
    pub fn integer(&mut self, words: &str) -> i64 {
        match self.ask(&words.split(' ').collect::<Vec<_>>()) {
            Value::Integer(n) => n,
            other => panic!("'{words}' answered {}", show(&other)),
        }
    }

    /// A field of INFO.
    pub fn info(&mut self, field: &str) -> String {
        let [value] = self.infos([field]);
        value
    }

    /// Fields of INFO as of one moment.
    pub fn infos<const N: usize>(&mut self, fields: [&str; N]) -> [String; N] {
        let text = self.call(&["INFO", "everything"]);
        fields.map(|name| {
            field(&text, name).unwrap_or_else(|| panic!("INFO has no {name}:\n{text}")).to_owned()
        })
    }

    /// Reads one reply.
    pub fn read(&mut self) -> Value {
        self.try_read().expect("a reply, but the connection was closed")
    }

    /// Reads one reply; `None` once the connection is closed.
    pub fn try_read(&mut self) -> Option<Value> {
        self.0.try_reply().expect("a reply")
    }

    /// Reads one reply, as it was sent.
    pub fn read_raw(&mut self) -> Vec<u8> {
        self.0.raw_reply().expect("a reply").expect("an open connection").to_vec()
    }

    /// The next reply, or nothing if the server has closed.
    pub fn rest_or_reply(&mut self) -> String {
        self.try_read().map_or_else(String::new, |value| show(&value))
    }

    /// All that the server sends until it closes.
    pub fn rest(&mut self) -> String {
        let mut bytes = self.0.take_unread();
        if let Err(error) = self.stream.read_to_end(&mut bytes) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{error}");
        }
        escape(&bytes)
    }

    /// Says that nothing more will be sent.
    pub fn finish(&mut self) {
        // The server may have closed first.
        let _ = self.stream.shutdown(Shutdown::Write);
    }

    /// How long a PING takes.
    pub fn ping(&mut self) -> Duration {
        let begun = Instant::now();
        assert_eq!(self.call(&["PING"]), "+PONG");
        begun.elapsed()
    }
}

/// A request as clients send it.
pub fn request<A: AsRef<[u8]>>(args: &[A]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", args.len()).into_bytes();
    for arg in args {
        let arg = arg.as_ref();
        bytes.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        bytes.extend_from_slice(arg);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// Many requests in a row, each in words separated by spaces.
pub fn requests<'a>(lines: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
    let words = |line: &'a str| request(&line.split(' ').collect::<Vec<_>>());
    lines.into_iter().flat_map(words).collect()
}

/// A reply as a line: `+OK`, `-ERR …`, `:1`, `(null)`, `[a b]`, `{a: b}`, or the text itself.
pub fn show(value: &Value) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let list = |items: &[Value]| items.iter().map(show).collect::<Vec<_>>().join(" ");
    match value {
        Value::Simple(bytes) => format!("+{}", text(bytes)),
        Value::Error(bytes) => format!("-{}", text(bytes)),
        Value::Integer(n) => format!(":{n}"),
        Value::Bulk(bytes) => text(bytes),
        Value::Null => String::from("(null)"),
        Value::Array(items) => format!("[{}]", list(items)),
        Value::Set(items) => format!("~[{}]", list(items)),
        Value::Push(items) => format!(">[{}]", list(items)),
        Value::Map(pairs) => {
            let pair = |(key, value): &(Value, Value)| format!("{}: {}", show(key), show(value));
            format!("{{{}}}", pairs.iter().map(pair).collect::<Vec<_>>().join(", "))
        }
        Value::Double(bytes) => format!(",{}", text(bytes)),
        Value::Boolean(b) => format!("#{b}"),
        Value::BigNumber(bytes) => format!("({}", text(bytes)),
        Value::Verbatim { text: bytes, .. } => text(bytes),
        Value::Attributed { value, .. } => show(value),
    }
}

/// Bytes as readable text.
pub fn escape(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}
