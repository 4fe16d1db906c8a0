//! The proxy distributes keys exactly as nutcracker does.
//!
//! nutcracker forwards requests to mock servers that reply with their own address, and each reply
//! is compared with Holdfast's ring for the same configuration file.

use machine::Rng;
use proxy::pools::{Distribution, NutcrackerConfig, Pool, PoolAddress, Ring};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::Command;
use std::thread;
use testkit::client::{request, show};
use testkit::{Server, TIMEOUT, TestDir, until, wait_until};
use wire::value::decode;

const HASHES: [&str; 12] = [
    "one_at_a_time",
    "md5",
    "crc16",
    "crc32",
    "crc32a",
    "fnv1_64",
    "fnv1a_64",
    "fnv1_32",
    "fnv1a_32",
    "hsieh",
    "murmur",
    "jenkins",
];
const KEYS: u32 = 10_000;

/// Answers every request with `name`, until the other end closes.
fn answer(mut stream: impl Read + Write, name: &str) -> std::io::Result<()> {
    let reply = format!("+{name}\r\n");
    let (mut input, mut chunk) = (Vec::new(), vec![0; 1 << 16]);
    loop {
        let got = stream.read(&mut chunk)?;
        if got == 0 {
            return Ok(());
        }
        input.extend_from_slice(&chunk[..got]);
        let (mut read, mut replies) = (0, String::new());
        while let Some((_, len)) = decode(&input[read..]).expect("a request") {
            read += len;
            replies += &reply;
        }
        input.drain(..read);
        stream.write_all(replies.as_bytes())?;
    }
}

/// Starts a mock server on a free port, and returns its address.
fn tcp_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let name = listener.local_addr().expect("its address").to_string();
    let own = name.clone();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let name = own.clone();
            // nutcracker may exit at any time.
            thread::spawn(move || answer(stream, &name));
        }
    });
    name
}

/// Starts a server at a path, which is its address.
fn unix_server(path: &Path) -> String {
    let listener = UnixListener::bind(path).expect("a socket");
    let name = path.display().to_string();
    let own = name.clone();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let name = own.clone();
            thread::spawn(move || answer(stream, &name));
        }
    });
    name
}

/// Starts nutcracker with a configuration file, and also parses that file with Holdfast.
fn nutcracker(dir: TestDir, file: &str) -> (Server, NutcrackerConfig) {
    let path = dir.path("nutcracker.yml");
    std::fs::write(&path, file).expect("a file");
    let server = Server::run(dir, |_, port| {
        let mut command = Command::new("nutcracker");
        command.arg("-c").arg(&path).args(["-o", "/dev/stderr", "-a", "127.0.0.1", "-s"]);
        command.arg(port.to_string());
        command
    });
    (server, NutcrackerConfig::read(file.as_bytes()).expect("a good file"))
}

/// Typical keys, and some of arbitrary bytes.
fn keys() -> Vec<Vec<u8>> {
    let mut rng = Rng::new(1);
    let key = |n: u32| match n % 4 {
        0 => format!("user:{n}").into_bytes(),
        1 => format!("a{{{}}}b{{c}}$x$", n % 1000).into_bytes(),
        2 => format!("größe$${n}$").into_bytes(),
        _ => (0..=rng.below(40)).map(|_| rng.next_u64() as u8).collect(),
    };
    (0..KEYS).map(key).collect()
}

/// The server that replies for each key in a pool.
fn answers(pool: &Pool, keys: &[Vec<u8>]) -> Vec<String> {
    let PoolAddress::Unix(path) = &pool.listen.endpoint else { panic!("not a path") };
    let mut stream = until("the pool listens", || UnixStream::connect(path).ok());
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let requests: Vec<u8> = keys.iter().flat_map(|key| request(&[b"GET", &key[..]])).collect();
    stream.write_all(&requests).expect("nutcracker reads");
    let (mut input, mut chunk) = (Vec::new(), vec![0; 1 << 16]);
    let (mut read, mut answers) = (0, Vec::new());
    while answers.len() < keys.len() {
        let got = testkit::retry_interrupted(|| stream.read(&mut chunk)).expect("replies");
        assert_ne!(got, 0, "closed after {} replies", answers.len());
        input.extend_from_slice(&chunk[..got]);
        while let Some((value, len)) = decode(&input[read..]).expect("a reply") {
            read += len;
            answers.push(show(&value));
        }
    }
    answers
}

/// Checks that each key is on the server that the ring selects; returns the key count per server.
fn compare(pool: &Pool, ring: &Ring, keys: &[Vec<u8>]) -> Vec<u32> {
    let mut seen = vec![0; pool.servers.len()];
    for (key, answer) in keys.iter().zip(answers(pool, keys)) {
        let at = ring.server_for(key, 0).expect("a live server");
        seen[at] += 1;
        let place = match &pool.servers[at].endpoint {
            PoolAddress::Tcp(target) => format!("+{}:{}", target.host, target.port),
            PoolAddress::Unix(path) => format!("+{path}"),
        };
        assert_eq!(place, answer, "{} in pool {}", key.escape_ascii(), pool.name);
    }
    seen
}

#[test]
fn every_hash_and_distribution_finds_the_keys_of_nutcracker() {
    let dir = TestDir::new();
    let servers = format!(
        "   - {}:1\n   - {}:3\n   - {}:2 gamma\n   - {}:1 a\n   - {}:2\n",
        tcp_server(),
        tcp_server(),
        tcp_server(),
        tcp_server(),
        unix_server(&dir.path("redis.sock")),
    );
    let mut file = String::new();
    for hash in HASHES {
        for (distribution, tag) in [("ketama", "{}"), ("modula", "$$")] {
            let name = format!("{hash}-{distribution}");
            let path = dir.path(&name);
            file += &format!(
                "{name}:\n  listen: {}\n  hash: {hash}\n  distribution: {distribution}\n  \
                 hash_tag: \"{tag}\"\n  redis: true\n  servers:\n{servers}",
                path.display()
            );
        }
    }
    let (_nutcracker, settings) = nutcracker(dir, &file);
    assert_eq!(settings.pools.len(), 2 * HASHES.len());
    let keys = keys();
    for pool in &settings.pools {
        let seen = compare(pool, &Ring::new(pool), &keys);
        // On the ring all numbers of 15 bits are before the first point: crc32 fills one server.
        let is_spread = pool.distribution == Distribution::Modula;
        assert!(!is_spread || !seen.contains(&0), "{}: {seen:?}", pool.name);
    }
}

#[test]
fn keys_of_an_ejected_server_go_where_nutcracker_sends_them() {
    let dir = TestDir::new();
    let missing = dir.path("missing.sock");
    let servers = format!(
        "   - {}:1\n   - {}:2\n   - {}:3 a\n   - {}:2 b\n",
        tcp_server(),
        tcp_server(),
        missing.display(),
        tcp_server(),
    );
    let mut file = String::new();
    for distribution in ["ketama", "modula"] {
        let path = dir.path(distribution);
        file += &format!(
            "{distribution}:\n  listen: {}\n  distribution: {distribution}\n  redis: true\n  \
             auto_eject_hosts: true\n  server_failure_limit: 1\n  \
             server_retry_timeout: 2000000000\n  servers:\n{servers}",
            path.display()
        );
    }
    let (_nutcracker, settings) = nutcracker(dir, &file);
    let keys = keys();
    for pool in &settings.pools {
        let live: Vec<bool> = pool.servers.iter().map(|server| server.name != "a").collect();
        let mut ring = Ring::new(pool);
        let lost = |key: &&Vec<u8>| ring.server_for(key, 0).is_some_and(|at| !live[at]);
        let lost = keys.iter().find(lost).expect("a key of the missing server").clone();
        // The first request finds that the server is missing.
        wait_until("the server is left out", || {
            !answers(pool, std::slice::from_ref(&lost))[0].starts_with('-')
        });
        ring.rebuild(&live);
        compare(pool, &ring, &keys);
    }
}
