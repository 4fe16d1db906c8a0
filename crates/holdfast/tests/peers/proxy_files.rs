//! The proxy accepts and rejects the same configuration files as nutcracker, except for the listed
//! cases.

use proxy::pools::NutcrackerConfig;
use std::fs;
use std::path::Path;
use std::process::Command;

const PLAIN: &str = "\
alpha:
  listen: 127.0.0.1:22121
  hash: fnv1a_64
  redis: true
  servers:
   - 127.0.0.1:6379:1
";
/// Substitutions in [`PLAIN`] for which both programs give the same verdict.
const SAME: &[(&str, &str)] = &[
    ("", ""),
    ("listen: ", "listen:\t"),
    ("  listen", "\tlisten"),
    ("listen: ", "listen:"),
    ("  listen", " listen"),
    ("  hash", "   hash"),
    ("22121", "22121 # here"),
    ("22121", "22121#here"),
    ("22121", "0"),
    ("22121", "65536"),
    (":22121", ""),
    ("127.0.0.1:22121", ":22121"),
    ("127.0.0.1:22121", "::1:22121"),
    ("127.0.0.1:22121", "[::1]:22121"),
    ("127.0.0.1:22121", "*:22121"),
    ("127.0.0.1:22121", "\"*:22121\""),
    ("127.0.0.1:22121", "/tmp/alpha.sock 0666"),
    ("127.0.0.1:22121", "/tmp/alpha.sock 1777"),
    ("  listen: 127.0.0.1:22121\n", ""),
    ("fnv1a_64", "FNV1A_64"),
    ("fnv1a_64", "\"fnv1a_64\""),
    ("fnv1a_64", "'fnv1a_64"),
    ("fnv1a_64", "&a fnv1a_64"),
    ("fnv1a_64", ""),
    ("hash: fnv1a_64", "hush: fnv1a_64"),
    ("hash: fnv1a_64", "listen: 127.0.0.1:1"),
    ("hash: fnv1a_64", "hash_tag: \"{}\""),
    ("hash: fnv1a_64", "hash_tag: {}"),
    ("hash: fnv1a_64", "hash_tag: \"ü\""),
    ("hash: fnv1a_64", "hash_tag: x"),
    ("hash: fnv1a_64", "distribution: ring"),
    ("hash: fnv1a_64", "timeout: 400"),
    ("hash: fnv1a_64", "timeout: -1"),
    ("hash: fnv1a_64", "timeout: 2147483648"),
    ("hash: fnv1a_64", "backlog: 1k"),
    ("hash: fnv1a_64", "server_connections: 0"),
    ("hash: fnv1a_64", "redis_auth: \"\""),
    ("hash: fnv1a_64", "redis_auth: a, b}#c"),
    ("redis: true", "redis: yes"),
    ("redis: true", "redis: false\n  redis_auth: x"),
    ("   - ", "  - "),
    ("   - ", " - "),
    ("- 127", "-127"),
    ("servers:\n   - ", "servers: "),
    ("6379:1", "6379"),
    ("6379:1", "6379:0"),
    ("6379:1", "6379:x"),
    ("6379:1", "6379:1 a"),
    ("6379:1", "6379:1 a b"),
    ("6379:1", "6379:1  a"),
    ("6379:1", "6379:1\n   - 127.0.0.1:6379:2"),
    ("6379:1", "6379:1 a\n   - 127.0.0.1:6380:1 a"),
    ("6379:1", "6379:1\n  servers:\n   - 127.0.0.1:6380:1"),
    ("127.0.0.1:6379:1", "/run/redis.sock:1"),
    ("127.0.0.1:6379:1", "/run/re:dis.sock:1"),
    ("127.0.0.1:6379:1", "redis.invalid:6379:1"),
    ("6379:1\n", "6379:1\n---\nbeta:\n"),
    ("6379:1\n", "6379:1\nbeta:\n"),
    ("6379:1\n", "6379:1\nalpha:\n  listen: 127.0.0.1:1\n  servers:\n   - 127.0.0.1:1:1\n"),
    ("6379:1\n", "6379:1\nbeta:\n  listen: 127.0.0.1:22121\n  servers:\n   - 127.0.0.1:1:1\n"),
];
/// Accepted only by Holdfast.
const TAKEN: &[(&str, &str)] = &[
    ("alpha", "---\nalpha"),
    ("servers:\n   - 127.0.0.1:6379:1", "servers: [127.0.0.1:6379:1]"),
    ("127.0.0.1:22121", "\"[::1]:22121\""),
    ("hash", "reuseport: true\n  hash"),
    ("  hash", "\t\n  hash"),
];
/// Rejected by Holdfast; nutcracker accepts them with an unintended meaning.
const REFUSED: &[(&str, &str)] = &[
    ("127.0.0.1:22121", "/tmp/a directory/alpha.sock"),
    ("hash: fnv1a_64", "redis_auth: “secret”"),
    ("127.0.0.1:6379:1", ":6379:1"),
    ("hash: fnv1a_64", "timeout: 4294967297"),
];

/// Whether nutcracker and Holdfast accept the file.
fn verdicts(path: &Path, (old, new): (&str, &str)) -> (bool, bool) {
    assert!(PLAIN.contains(old), "{old}");
    let file = PLAIN.replacen(old, new, 1);
    fs::write(path, &file).expect("a file");
    let output = Command::new("nutcracker").arg("-t").arg("-c").arg(path).output();
    let theirs = output.expect("nutcracker").status.success();
    (theirs, NutcrackerConfig::read(file.as_bytes()).is_ok())
}

#[test]
fn config_validation_matches_nutcracker() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("nutcracker.yml");
    let mut right = 0;
    for case in SAME {
        let (theirs, ours) = verdicts(&path, *case);
        assert_eq!(theirs, ours, "nutcracker and we: {case:?}");
        right += usize::from(ours);
    }
    assert!(right > 10 && SAME.len() - right > 30, "{right} of {}", SAME.len());
    for case in TAKEN {
        assert_eq!(verdicts(&path, *case), (false, true), "{case:?}");
    }
    for case in REFUSED {
        assert_eq!(verdicts(&path, *case), (true, false), "{case:?}");
    }
}
