//! A client that can send arbitrary bytes, and formats replies as text.

use crate::connection::{Connection, field};
use crate::{TIMEOUT, wait_until};
use std::io::ErrorKind;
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
    /// Connects to a loopback port.
    pub fn connect(port: u16) -> Self {
        Self::from_stream(TcpStream::connect(("127.0.0.1", port)).expect("a connection"))
    }

    /// Wraps an open socket.
    pub fn from_stream(stream: TcpStream) -> Self {
        Client(Connection::from_stream(stream, TIMEOUT).expect("socket options"))
    }

    /// Sends raw bytes.
    pub fn send(&mut self, bytes: &[u8]) {
        self.write_bytes(bytes).expect("the server reads");
    }

    /// Sends one request and reads its reply.
    pub fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Value {
        self.send(&request(args));
        self.read()
    }

    /// Sends one request, and returns its reply formatted by [`show`].
    pub fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> String {
        show(&self.ask(args))
    }

    /// Like [`Client::call`], with arguments separated by spaces.
    pub fn line(&mut self, words: &str) -> String {
        self.call(&words.split(' ').collect::<Vec<_>>())
    }

    /// Sends lines as one pipeline, and returns their replies formatted by [`show`].
    pub fn lines<L: AsRef<str>>(&mut self, lines: &[L]) -> Vec<String> {
        self.send(&requests(lines.iter().map(AsRef::as_ref)));
        self.replies(lines.len())
    }

    /// Sends a line whose reply must be `+OK`.
    #[track_caller]
    pub fn ok(&mut self, words: &str) {
        assert_eq!(self.line(words), "+OK", "{words}");
    }

    /// Like [`Client::line`], for an integer reply.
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

    /// A numeric field of INFO.
    pub fn number(&mut self, field: &str) -> u64 {
        self.info(field).parse().unwrap_or_else(|_| panic!("{field} is not a number"))
    }

    /// Several fields of one INFO reply.
    pub fn infos<const N: usize>(&mut self, fields: [&str; N]) -> [String; N] {
        let text = self.call(&["INFO", "everything"]);
        fields.map(|name| {
            field(&text, name).unwrap_or_else(|| panic!("INFO has no {name}:\n{text}")).to_owned()
        })
    }

    /// Waits until a field of INFO exists and has this value.
    #[track_caller]
    pub fn wait_for_info(&mut self, name: &str, value: &str) {
        wait_until(&format!("INFO has {name}:{value}"), || {
            field(&self.call(&["INFO", "everything"]), name) == Some(value)
        });
    }

    /// Waits until a field of INFO exists and contains this text. Fields such as `slave0` appear
    /// late, so a wait must not read them with [`Client::info`].
    #[track_caller]
    pub fn wait_for_info_text(&mut self, name: &str, text: &str) {
        wait_until(&format!("{name} of INFO contains {text}"), || {
            let info = self.call(&["INFO", "everything"]);
            field(&info, name).is_some_and(|value| value.contains(text))
        });
    }

    /// Repeats a line until it gets this reply.
    #[track_caller]
    pub fn repeat_until(&mut self, words: &str, reply: &str) {
        wait_until(&format!("'{words}' gets {reply}"), || self.line(words) == reply);
    }

    /// Repeats a line until its reply contains this text.
    #[track_caller]
    pub fn wait_for_text(&mut self, words: &str, text: &str) {
        wait_until(&format!("'{words}' shows {text}"), || self.line(words).contains(text));
    }

    /// Reads one reply.
    pub fn read(&mut self) -> Value {
        self.try_read().expect("a reply, but the connection was closed")
    }

    /// Reads this many replies, formatted by [`show`].
    pub fn replies(&mut self, count: usize) -> Vec<String> {
        (0..count).map(|_| show(&self.read())).collect()
    }

    /// Reads one reply; `None` once the connection is closed.
    pub fn try_read(&mut self) -> Option<Value> {
        self.0.try_reply().expect("a reply")
    }

    /// Reads one reply without decoding it.
    pub fn read_raw(&mut self) -> Vec<u8> {
        self.0.raw_reply().expect("a reply").expect("an open connection").to_vec()
    }

    /// The next reply; empty if the server has closed the connection.
    pub fn rest_or_reply(&mut self) -> String {
        self.try_read().map_or_else(String::new, |value| show(&value))
    }

    /// Everything that the server sends until it closes the connection, escaped.
    pub fn rest(&mut self) -> String {
        let mut bytes = self.0.take_unread();
        if let Err(error) = self.transport().read_to_end(&mut bytes) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{error}");
        }
        escape(&bytes)
    }

    /// Half-closes the connection.
    pub fn finish(&mut self) {
        // The server may have closed first.
        let _ = self.stream.shutdown(Shutdown::Write);
    }

    /// Sends bytes, half-closes the connection, and returns [`Client::rest`].
    pub fn exchange(mut self, bytes: &[u8]) -> String {
        self.send(bytes);
        self.finish();
        self.rest()
    }

    /// How long a PING takes.
    pub fn ping(&mut self) -> Duration {
        let begun = Instant::now();
        assert_eq!(self.call(&["PING"]), "+PONG");
        begun.elapsed()
    }
}

/// Encodes a request in RESP.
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

/// Encodes a pipeline. The arguments of each request are separated by spaces.
pub fn requests<'a>(lines: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
    let words = |line: &'a str| request(&line.split(' ').collect::<Vec<_>>());
    lines.into_iter().flat_map(words).collect()
}

/// Formats a reply: `+OK`, `-ERR …`, `:1`, `(null)`, `[a b]`, `{a: b}`, or the text itself.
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

/// The elements of a reply that must be an array.
#[track_caller]
pub fn items(value: Value) -> Vec<Value> {
    if let Value::Array(items) = value { items } else { panic!("no array: {}", show(&value)) }
}

/// Asserts that two servers give the same reply to each line, sent to one and then to the other.
#[track_caller]
pub fn assert_same_replies<L: AsRef<str>>(
    ours: &mut Client,
    theirs: &mut Client,
    lines: impl IntoIterator<Item = L>,
) {
    for line in lines {
        let line = line.as_ref();
        assert_eq!(ours.line(line), theirs.line(line), "{line}");
    }
}

/// Escapes bytes as printable ASCII.
pub fn escape(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}
