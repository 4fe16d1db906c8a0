//! Replays what client libraries send with default settings, through a failover behind a proxy.
//! docs/internals/client-libraries.md has the versions.

use super::exactly_once::{CLUSTER, Fault, SPARE, replace_primary, start};
use testkit::client::{Client, requests, show};
use testkit::deployment::{connect, expect};
use wire::value::Value;

const SETINFO: &str = "CLIENT SETINFO LIB-NAME name;CLIENT SETINFO LIB-VER 1.0";
const MAINT: &str = "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip";
const REDISSON_PROBE: &str =
    "EVAL redis.call('get',KEYS[1])redis.call('get',KEYS[2]) 2 test1 test2";

/// `;` separates pipelined requests, and `KEY` is a key of the library's own.
struct Library {
    name: &'static str,
    handshake: &'static [&'static str],
    /// Its health check and its cached read, if it has them.
    routine: &'static str,
}

const LIBRARIES: [Library; 9] = [
    Library {
        name: "StackExchange.Redis",
        handshake: &[
            "HELLO 3;CLIENT SETNAME web",
            SETINFO,
            "CLIENT ID;CONFIG GET replica-read-only;CONFIG GET databases;SENTINEL MASTERS",
            "INFO replication;INFO server;CLUSTER SLOTS;CLUSTER NODES",
            "GET __Booksleeve_TieBreak;ECHO tracer",
        ],
        routine: "PING;INFO replication;XREAD STREAMS events 0",
    },
    Library {
        name: "Lettuce",
        handshake: &["HELLO 3", SETINFO, MAINT, "CLIENT TRACKING ON"],
        routine: "GET KEY",
    },
    Library {
        name: "Jedis",
        handshake: &["HELLO 3", SETINFO, MAINT, "CLIENT TRACKING ON"],
        routine: "PING;GET KEY",
    },
    Library { name: "Redisson", handshake: &["PING", REDISSON_PROBE], routine: "PING" },
    Library {
        name: "go-redis",
        handshake: &["hello 3", "client tracking on", MAINT, SETINFO],
        routine: "get KEY",
    },
    Library {
        name: "rueidis",
        handshake: &["HELLO 3;CLIENT TRACKING ON OPTIN", SETINFO, "CLUSTER SLOTS"],
        routine: "PING;CLIENT CACHING YES;MULTI;PTTL KEY;GET KEY;EXEC",
    },
    Library {
        name: "GLIDE",
        handshake: &["HELLO 3", "CLIENT TRACKING ON BCAST", SETINFO, "INFO REPLICATION"],
        routine: "GET KEY",
    },
    Library { name: "fred", handshake: &["PING", "CLIENT ID", "INFO server"], routine: "GET KEY" },
    Library {
        name: "redis-rs",
        handshake: &["HELLO 3", "CLIENT TRACKING ON", SETINFO],
        routine: "PTTL KEY;GET KEY",
    },
];

/// The replies to a pipeline, without the invalidations between them.
fn ask(client: &mut Client, pipeline: &str) -> Vec<String> {
    client.send(&requests(pipeline.split(';')));
    let values = std::iter::repeat_with(|| client.read());
    let replies = values.filter(|value| !matches!(value, Value::Push(_)));
    replies.take(pipeline.split(';').count()).map(|reply| show(&reply)).collect()
}

/// Runs the library's routine, and returns the reply to an increment of its key.
fn work(library: &Library, client: &mut Client) -> String {
    let pipeline = format!("{};INCR KEY", library.routine).replace("KEY", library.name);
    let mut replies = ask(client, &pipeline);
    assert!(!replies.iter().any(|reply| reply.starts_with('-')), "{}: {replies:?}", library.name);
    replies.pop().unwrap()
}

fn each_library_continues(directives: &str) {
    let mut set = start(&format!("{directives}\nlossless-lease 3000"), false);
    let port = set.proxy(SPARE);
    let mut clients = LIBRARIES.each_ref().map(|library| {
        let mut client = connect(port);
        // A library accepts an error in reply to a probe.
        for pipeline in library.handshake {
            ask(&mut client, pipeline);
        }
        assert_eq!(work(library, &mut client), ":1");
        client
    });
    // This one is interrupted between CLIENT CACHING and its read.
    let mut caching = connect(port);
    ask(&mut caching, "HELLO 3;CLIENT TRACKING ON OPTIN;CLIENT CACHING YES");
    replace_primary(&mut set, Fault::Kill);

    for (library, client) in LIBRARIES.iter().zip(&mut clients) {
        assert_eq!(work(library, client), ":2", "{}", library.name);
    }
    assert_eq!(ask(&mut caching, "STRLEN cached"), [":0"]);
    expect(port, "SET cached new", "OK");
    while !show(&caching.read()).contains("cached") {}
}

#[test]
fn each_library_continues_in_a_replica_set() {
    each_library_continues("");
}

#[test]
fn each_library_continues_in_a_cluster() {
    each_library_continues(CLUSTER);
}

#[test]
fn the_probes_of_libraries_get_the_errors_that_they_look_for() {
    let set = start(CLUSTER, false);
    let mut client = connect(set.proxy(SPARE));
    assert!(client.line(REDISSON_PROBE).starts_with("-CROSSSLOT"));
    let error = client.line("CLUSTER SLOTS");
    assert!(error.starts_with('-') && error.to_lowercase().contains("cluster"), "{error}");
}
