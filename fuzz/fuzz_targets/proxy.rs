//! A proxy between clients that send anything and servers that reply anything.
#![no_main]

use arbitrary::Arbitrary;
use connector::Target;
use holdfast_fuzz::Bench;
use libfuzzer_sys::fuzz_target;
use machine::{ConnId, ListenOn};
use proxy::pools::NutcrackerConfig;
use proxy::{BackendConfig, Frontend, Relay, RelaySetup, Seeds};

#[derive(Arbitrary, Debug)]
enum Step<'a> {
    /// One of `REQUESTS`, with further arguments.
    Request {
        client: u8,
        line: u8,
        more: Option<Vec<&'a [u8]>>,
    },
    /// One of `REPLIES`.
    Reply {
        link: u8,
        line: u8,
    },
    /// Any bytes, from a client or a server.
    Bytes {
        conn: u8,
        bytes: &'a [u8],
    },
    Close {
        conn: u8,
    },
    Turn {
        millis: u16,
    },
}

const CLIENTS: u8 = 3;
const LINKS: u8 = 8;

const REQUESTS: &str = "GET a,GET b,SET a 1,MGET a b c,MSET a 1 b 2,DEL a b,EXISTS a b,PING,MULTI,\
    EXEC,DISCARD,WATCH a,UNWATCH,BLPOP a 0,SUBSCRIBE c,SSUBSCRIBE c,PSUBSCRIBE *,UNSUBSCRIBE,\
    PUBLISH c m,AUTH secret,HELLO 3,HELLO 2 AUTH default secret,RESET,QUIT,SELECT 1,EVAL x 1 a,\
    EVALSHA x 0,SCRIPT LOAD x,SCAN 0,KEYS *,DBSIZE,INFO,FLUSHALL,RANDOMKEY,SLOWLOG GET 1,WAIT 1 0,\
    CLIENT SETNAME n,CLIENT REPLY OFF,CLIENT LIST,CONFIG GET *,CONFIG SET dir x,COMMAND,MONITOR,\
    XREAD BLOCK 0 STREAMS a $,FUNCTION LIST,PUBSUB NUMSUB c,UNKNOWN a,CLUSTER INFO,READONLY,SORT a";

const REPLIES: &[&str] = &[
    "+OK",
    "+QUEUED",
    "+PONG",
    ":1",
    ":-9223372036854775808",
    "$-1",
    "*-1",
    "_",
    "*0",
    "$1\r\nx",
    "$100000",
    "*2\r\n$1\r\n0\r\n*1\r\n$1\r\na",
    "*2\r\n$1\r\nx\r\n$-1",
    "%1\r\n+proto\r\n:3",
    "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1",
    ">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm",
    "-ERR no",
    "-NOAUTH Authentication required.",
    "-NOSCRIPT No matching script.",
    "-LOADING Redis is loading the dataset in memory",
    "-TRYAGAIN Multiple keys request during rehashing of slot",
    "-CLUSTERDOWN The cluster is down",
    "-MOVED 15495 127.0.0.1:2",
    "-ASK 15495 127.0.0.1:1",
    "-EXECABORT Transaction discarded because of previous errors.",
    "*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:1",
    "*2\r\n*3\r\n:0\r\n:9999\r\n*2\r\n$0\r\n\r\n:1\r\n*3\r\n:10000\r\n:16383\r\n*2\r\n$0\r\n\r\n:2",
];

fn start(kind: u8) -> Bench {
    let pool = |more: &str| {
        let file = format!(
            "p:\n  listen: a:1\n  redis: true\n  filter_commands: false\n  {more}\n  servers:\n   \
             - 127.0.0.1:1:1\n   - 127.0.0.1:2:1\n"
        );
        BackendConfig::Pool(
            NutcrackerConfig::read(file.as_bytes()).expect("a pool").pools.remove(0),
        )
    };
    let servers = match kind % 4 {
        0 => pool("redis_auth: secret"),
        1 => pool("auto_eject_hosts: true\n  timeout: 400"),
        _ => {
            let nodes = vec![Target { host: "127.0.0.1".into(), port: 1 }];
            BackendConfig::Cluster(Seeds { nodes, ..Seeds::default() })
        }
    };
    let listen = vec![(ListenOn::Tcp(([127, 0, 0, 1], 6379).into()), true)];
    Bench::of(Box::new(Relay::new(RelaySetup {
        frontends: vec![Frontend::new(listen, 9, servers)],
        files: 20,
        version: "",
        statistics: None,
        host: String::new(),
    })))
}

fuzz_target!(|input: (u8, Vec<Step>)| {
    let mut bench = start(input.0);
    let any = |conn: u8| ConnId(u32::from(conn % (CLIENTS + LINKS)));
    for step in input.1.iter().take(200) {
        for conn in (0..CLIENTS + LINKS).map(any) {
            match (bench.is_open(conn), conn.0 < u32::from(CLIENTS)) {
                (true, _) => {}
                (false, true) => bench.connect(conn),
                (false, false) => drop(bench.answer(conn)),
            }
        }
        match step {
            Step::Request { client, line, more } => {
                let line = REQUESTS.split(',').cycle().nth(usize::from(*line)).expect("a line");
                let mut words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
                words.extend(more.iter().flatten());
                let mut bytes = Vec::new();
                wire::request::encode(&words, &mut bytes);
                bench.receive(any(client % CLIENTS), &bytes);
            }
            Step::Reply { link, line } => {
                let line = REPLIES[usize::from(*line) % REPLIES.len()];
                bench.receive(any(CLIENTS + link % LINKS), format!("{line}\r\n").as_bytes());
            }
            Step::Bytes { conn, bytes } => bench.receive(any(*conn), bytes),
            Step::Close { conn } => bench.close(any(*conn)),
            Step::Turn { millis } => bench.turn(u64::from(*millis)),
        }
        bench.turn(0);
    }
});
