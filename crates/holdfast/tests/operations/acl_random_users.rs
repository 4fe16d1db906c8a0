//! Every command through every proxy port, as users with random rules, compared with a direct
//! connection.

use crate::support::acl::{cluster_node, log_in};
use crate::support::proxy::proxy;
use crate::support::sentinel::monitor;
use machine::Rng;
use testkit::client::Client;
use testkit::{Server, ports, wait_for_port, wait_until};
use wire::command::{self, Command, CommandId};

/// These stop a server, take over a connection, wait or connect to other hosts. The nodes of a
/// cluster have the subcommands of CLUSTER, and a standalone server does not.
const NEVER: &str =
    "-@admin -migrate -cluster -lossless -wait -waitaof -client|reply -script|debug";

/// For requests that begin with these, the direct connection is to the node, and for all others to
/// a standalone server.
const DIFFER_IN_A_CLUSTER: [&str; 5] =
    ["move 1 1", "clusterscan 1", "pubsub channels", "module list", "ft."];

const CATEGORIES: &str = "@read @write @fast @slow @connection @transaction @pubsub @scripting \
    @keyspace @string multi exec discard watch unwatch ping echo select incr mset del command \
    client|setname subscribe unsubscribe config|get";

/// The keys of these requests are in different slots.
const SPLIT: [&str; 7] =
    ["MSET 1 x 2 y", "MSET 2 x 1", "DEL 1 2", "UNLINK 2 1", "MGET 1 2", "EXISTS 2 1", "TOUCH 1 2"];

const TRANSACTIONS: &str = "MULTI,MULTI,EXEC,EXEC,DISCARD,WATCH 1,WATCH {1}b,UNWATCH,INCR 1,\
    INCR {1}b,GET 1,PING,ECHO a,SELECT 0,PUBLISH 1 a,INCR";
const SUBSCRIPTIONS: &str = "SUBSCRIBE 1,SUBSCRIBE 2,UNSUBSCRIBE 1,UNSUBSCRIBE 2,PSUBSCRIBE 1,\
    PUNSUBSCRIBE 1,PING,GET 1";

/// Requests that one new connection sends.
#[derive(Debug)]
struct Case {
    lines: Vec<String>,
    is_pipelined: bool,
    /// The last reply, unless it is an error, differs between connections or servers.
    varies: bool,
}

/// A port, and an unrestricted client of the server behind it.
struct Port {
    name: &'static str,
    number: u16,
    admin: Client,
}

impl Port {
    fn new(name: &'static str, number: u16, server: &Server) -> Self {
        Port { name, number, admin: server.client() }
    }

    /// Returns the replies, and a digest of the data afterwards.
    fn run(&mut self, user: &str, case: &Case) -> (Vec<String>, String) {
        wait_until("the last subscriber has left", || {
            let subscribers = self.admin.line("CLIENT LIST TYPE pubsub");
            subscribers.lines().all(|line| line.contains("name=sentinel"))
        });
        let reset = ["FLUSHALL", "SET 1 5", "SET 2 5", "SET {1}b 5"];
        assert_eq!(self.admin.lines(&reset), ["+OK"; 4]);
        let mut client = log_in(self.number, user);
        let mut replies = if case.is_pipelined {
            client.lines(&case.lines)
        } else {
            case.lines.iter().map(|line| client.line(line)).collect()
        };
        if let Some(last) =
            replies.last_mut().filter(|reply| case.varies && !reply.starts_with('-'))
        {
            last.clear();
        }
        (replies, self.admin.line("DEBUG DIGEST"))
    }
}

#[test]
fn replies_and_effects_equal_those_of_a_direct_connection() {
    let common = ["--enable-debug-command", "yes", "--save", ""];
    let server = Server::with(&[&common[..], &["--databases", "1"]].concat());
    let (embedded, forwarded) = (ports::reserve(), ports::reserve());
    let (node, mut admin) =
        cluster_node(&[&common[..], &["--cluster-proxy-port", &embedded.to_string()]].concat());
    let more =
        format!("sentinel proxy-port db {forwarded}\nsentinel down-after-milliseconds db 600000");
    let sentinel = monitor(&server, 1, &more).start();
    let of_cluster = proxy(&["--cluster", &format!("127.0.0.1:{}", node.port)]);
    let of_sentinel =
        proxy(&["--sentinel", &format!("127.0.0.1:{}", sentinel.port), "--master", "db"]);
    wait_for_port(forwarded);
    admin.repeat_until("SET 1 5", "+OK");
    let mut direct = Port::new("server", server.port, &server);
    let mut direct_node = Port::new("node", node.port, &node);
    let mut proxies = [
        Port::new("cluster-proxy-port", embedded, &node),
        Port::new("proxy --cluster", of_cluster.port, &node),
        Port::new("sentinel proxy-port", forwarded, &server),
        Port::new("proxy --sentinel", of_sentinel.port, &server),
    ];
    for port in &proxies {
        Client::connect(port.number).ok("SET 1 5");
    }
    let nothing = Case { lines: Vec::new(), is_pipelined: false, varies: false };
    let (_, unchanged) = direct.run("default", &nothing);

    for seed in 0..12 {
        let (mut rng, user) = (Rng::new(seed), format!("user{seed}"));
        let rules = format!("ACL SETUSER {user} on >pw {}", random_rules(&mut rng));
        for port in [&mut direct, &mut direct_node] {
            port.admin.ok(&rules);
        }
        for case in cases(seed, &mut rng) {
            let expected = direct.run(&user, &case);
            for port in &mut proxies {
                let found = port.run(&user, &case);
                let mut expected = expected.clone();
                if port.name.contains("cluster") {
                    let differs =
                        |start: &&str| case.lines.iter().any(|line| line.starts_with(start));
                    if DIFFER_IN_A_CLUSTER.iter().any(differs) {
                        expected = direct_node.run(&user, &case);
                    }
                    allow_refusals(&found.0, &mut expected, &unchanged);
                }
                assert_eq!(found, expected, "{}: {case:?} after {rules}", port.name);
            }
        }
    }
}

/// A cluster proxy refuses some requests to every user, without asking a node.
fn allow_refusals(found: &[String], expected: &mut (Vec<String>, String), unchanged: &str) {
    if found.iter().any(|reply| reply.contains("through a proxy")) {
        *expected = (found.to_vec(), unchanged.into());
    }
    for (found, expected) in found.iter().zip(&mut expected.0) {
        if found.ends_with("are allowed in this context") && expected.starts_with("-NOPERM") {
            expected.clone_from(found);
        }
    }
}

fn random_rules(rng: &mut Rng) -> String {
    let mut rules = vec![
        pick(rng, ["~*", "~*", "~1", "~1 ~{1}b", "%R~* %W~1", "%W~*"]).to_string(),
        pick(rng, ["&*", "&1", "&2"]).into(),
        pick(rng, ["+@all", "+@all", "+@read +@write"]).into(),
        NEVER.into(),
    ];
    for _ in 0..rng.below(9) {
        rules.push(format!("{}{}", pick(rng, ["+", "-", "-"]), pick(rng, CATEGORIES.split(' '))));
    }
    rules.extend(
        [NEVER, pick(rng, ["-@admin", "+config|get", "(+@write +multi ~2)"])].map(Into::into),
    );
    rules.join(" ").replace("(+@write", &format!("(+@write {NEVER}"))
}

/// Each user sends a sixth of all commands, alone and in a transaction, and random sequences.
fn cases(seed: u64, rng: &mut Rng) -> Vec<Case> {
    let case =
        |lines, varies, rng: &mut Rng| Case { lines, is_pipelined: rng.below(2) == 0, varies };
    let mut cases = Vec::from(SPLIT.map(|line| case(vec![line.into()], false, rng)));
    let commands = command::all().iter().filter(|spec| spec.implemented);
    for spec in commands.skip(seed as usize % 6).step_by(6) {
        let line = request_for(spec);
        cases.push(case(vec![line.clone()], varies(spec), rng));
        if !varies(spec) && spec.id != CommandId::Quit && rng.below(2) == 0 {
            cases.push(case(vec!["MULTI".into(), line, "EXEC".into()], false, rng));
        }
    }
    cases.push(case(["MULTI", "INCR 1", "EXEC"].map(Into::into).into(), false, rng));
    for choices in [TRANSACTIONS, TRANSACTIONS, TRANSACTIONS, SUBSCRIPTIONS].repeat(4) {
        let lines = (0..8).map(|_| pick(rng, choices.split(',')).into()).collect();
        cases.push(case(lines, false, rng));
    }
    cases
}

/// The shortest request. `1` is valid as a key, a channel, a number of keys and most values.
fn request_for(spec: &Command) -> String {
    use CommandId::{Expire, Pexpire, Psetex, Setex};
    let mut name = spec.full_name().to_string().replace('|', " ");
    if matches!(spec.id, Expire | Pexpire | Psetex | Setex) {
        // The key must not expire before the digest is taken.
        name += " 1 3600000";
    }
    let given = name.split(' ').count();
    name + &" 1".repeat(usize::from(spec.arity.unsigned_abs()).saturating_sub(given))
}

fn varies(spec: &Command) -> bool {
    use CommandId::{AclGenpass, ClientId, Hello, Lolwut, MemoryUsage};
    spec.tips.iter().any(|tip| tip.starts_with("nondeterministic_output"))
        || matches!(spec.id, AclGenpass | ClientId | Hello | Lolwut | MemoryUsage)
}

fn pick<'a>(rng: &mut Rng, choices: impl IntoIterator<Item = &'a str>) -> &'a str {
    let choices = Vec::from_iter(choices);
    choices[rng.below(choices.len() as u64) as usize]
}
