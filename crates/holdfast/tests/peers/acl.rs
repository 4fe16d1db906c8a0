//! ACL compared with Redis and Valkey, and used by client libraries.

use crate::applications::{IOREDIS, modules, node, python};
use crate::support::cluster::{NODES, Up};
use anyhow::Result;
use machine::Rng;
use std::collections::BTreeSet;
use testkit::client::{Client, assert_same_replies, items, request, show};
use testkit::connection::Connection;
use testkit::{Certificates, Outcome, Program, Server};
use wire::command::{self, Command, CommandId, category};
use wire::value::Value;

const NAMES: [&str; 8] = ["a1", "a2", "b1", "b2", "c", "0", "1", "2"];
const PATTERNS: [&str; 8] = ["a*", "b*", "?1", "[ab]2", "c", "[0-2]", "*2", "??"];
/// Options that introduce keys or change their permissions.
const OPTIONS: [&str; 6] = ["store", "get", "by", "keys", "streams", "db"];
/// The peers are built without modules, whose categories come last.
const SHARED_CATEGORIES: &[&str] = category::NAMES.split_at(category::IN_JSON.ilog2() as usize).0;

fn pick<'a, T>(items: &'a [T], rng: &mut Rng) -> &'a T {
    &items[rng.below(items.len() as u64) as usize]
}

/// The commands that both servers have, with the same arity.
fn shared_commands(theirs: &mut Client) -> Vec<&'static Command> {
    let is_shared = |spec: &&Command| {
        let name = spec.full_name().to_string();
        let info = theirs.line(&format!("COMMAND INFO {name}"));
        spec.implemented && info.starts_with(&format!("[[{name} :{} ", spec.arity))
    };
    command::all().iter().filter(is_shared).collect()
}

fn selector(commands: &[&Command], with_databases: bool, rng: &mut Rng) -> Vec<String> {
    let mut rules = vec![String::from(*pick(&["+@all", "+@all", "-@all"], rng))];
    for _ in 0..rng.below(12) {
        let sign = pick(&["+", "-"], rng);
        rules.push(match rng.below(8) {
            0 => format!("{sign}@{}", pick(SHARED_CATEGORIES, rng)),
            1 => format!("{sign}{}", pick(commands, rng).full_name()),
            2 => format!("{sign}{}", pick(&["config", "config|get", "client", "select"], rng)),
            3 => format!("+{}|{}", pick(&["select", "get", "echo"], rng), pick(&NAMES, rng)),
            4 => format!("&{}", pick(&PATTERNS, rng)),
            5 if with_databases => String::from(*pick(&["db=0", "db=0,1", "db=2,0", "db=1"], rng)),
            _ => format!("{}{}", pick(&["~", "%R~", "%W~"], rng), pick(&PATTERNS, rng)),
        });
    }
    rules
}

/// A request with a valid arity. At most one option appears, because Holdfast deliberately finds
/// more keys than Redis in requests that repeat one.
fn random_request(spec: &Command, rng: &mut Rng) -> Vec<String> {
    let mut words: Vec<String> = spec.full_name().to_string().split('|').map(Into::into).collect();
    let named = words.len();
    let extra = if spec.arity < 0 { rng.below(5) as usize } else { 0 };
    while words.len() < usize::from(spec.arity.unsigned_abs()) + extra {
        words.push(String::from(*pick(&NAMES, rng)));
    }
    let (keyword, keys) = (String::from("streams"), words.len().saturating_sub(3));
    match spec.id {
        CommandId::Xread => words[1] = keyword,
        CommandId::Xreadgroup => (words[1], words[4]) = ("group".into(), keyword),
        CommandId::Copy => drop(words.splice(3.., ["db".into(), rng.below(3).to_string()])),
        CommandId::Swapdb => words[1..].iter_mut().for_each(|db| *db = rng.below(3).to_string()),
        // Without a source, Redis 7.2 and Valkey do not check the destination.
        CommandId::Pfmerge => words.push(String::from(*pick(&NAMES, rng))),
        // Redis reads a malformed number of keys leniently here, for a request that then fails.
        _ if has_key_count(spec).is_some() => {
            let at = has_key_count(spec).expect("just checked");
            words[at] = (1 + rng.below(keys.clamp(1, 2) as u64))
                .min((words.len() - at - 1) as u64)
                .to_string();
        }
        _ if extra > 1 && words.len() > named + 1 => {
            let at = words.len() - 2;
            words[at] = String::from(*pick(&OPTIONS, rng));
        }
        _ => {}
    }
    words
}

/// The argument that is the number of keys.
fn has_key_count(spec: &Command) -> Option<usize> {
    use wire::command::keys::{Begin, Find};
    spec.keys.iter().find_map(|keys| match (keys.begin, keys.find) {
        (Begin::Index(at), Find::Count(..)) => Some(at as usize),
        _ => None,
    })
}

fn replies(client: &mut Client, requests: &[Vec<String>]) -> Vec<String> {
    client.send(&requests.iter().flat_map(|words| request(words)).collect::<Vec<u8>>());
    client.replies(requests.len())
}

/// Generates users, and compares their descriptions and ACL DRYRUN of every shared command.
fn compare_dry_runs(program: Program, users: u64, skipped: &[&str]) {
    let servers = [Server::start(), program.start()];
    let [mut ours, mut theirs] = servers.each_ref().map(Server::client);
    let mut commands = shared_commands(&mut theirs);
    commands.retain(|spec| !skipped.contains(&&*spec.full_name().to_string()));
    assert!(commands.len() > 350, "{}", commands.len());
    let (is_valkey, mut rng) = (program == Program::Valkey, Rng::new(37));
    let (mut differences, mut outcomes) = (BTreeSet::new(), BTreeSet::new());
    let words = |line: &str| line.split(' ').map(String::from).collect::<Vec<_>>();
    for _ in 0..users {
        let mut rules = selector(&commands, is_valkey, &mut rng);
        for _ in 0..rng.below(3) {
            rules.push(format!("({})", selector(&commands, is_valkey, &mut rng).join(" ")));
        }
        let rules = rules.join(" ");
        let mut requests = vec![words(&format!("ACL SETUSER u reset on >pw {rules}"))];
        if !is_valkey {
            requests.extend(["ACL LIST", "ACL GETUSER u"].map(words));
        }
        for spec in &commands {
            requests.push([words("ACL DRYRUN u"), random_request(spec, &mut rng)].concat());
        }
        let pairs = replies(&mut ours, &requests).into_iter().zip(replies(&mut theirs, &requests));
        for ((ours, theirs), request) in pairs.zip(&requests) {
            outcomes.extend(theirs.rsplit(' ').next().map(String::from));
            if ours != theirs && differences.len() < 30 {
                differences.insert(format!("{}: {ours} | {theirs} | {rules}", request.join(" ")));
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
    assert!(["+OK", "command", "key", "channel"].iter().all(|outcome| outcomes.contains(*outcome)));
}

#[test]
fn dry_runs_of_generated_users_match_redis_7_2() {
    compare_dry_runs(Program::Redis72, 150, &[]);
}

#[test]
fn dry_runs_of_generated_users_match_redis_8_8() {
    // These are in `@blocking` there, but not in Redis 7.2.
    compare_dry_runs(Program::Redis88, 60, &["wait", "waitaof"]);
}

#[test]
fn dry_runs_with_database_rules_match_valkey() {
    // Valkey 9.1.0 checks less for the first four than 9.1.2. The others are in `@blocking` there,
    // but not in Redis 7.2.
    let skipped = ["cluster|flushslot", "copy", "move", "hgetex", "wait", "waitaof"];
    compare_dry_runs(Program::Valkey, 60, &skipped);
}

/// The categories of a command and the permissions that its keys need, if the server has it.
fn requirements(client: &mut Client, name: &str) -> Option<(BTreeSet<String>, Vec<String>)> {
    let Value::Array(commands) = client.ask(&["COMMAND", "INFO", name]) else { return None };
    let Value::Array(fields) = &commands[0] else { return None };
    let words = |field: &Value| show(field).replace(['[', ']'], " ");
    let categories = words(&fields[6]).split_whitespace().map(String::from).collect();
    let keys = words(&fields[8]);
    let permissions = keys.split("flags ").skip(1).filter(|spec| spec.contains("begin_search"));
    let permissions = permissions.map(|spec| {
        let writes = ["+insert", "+update", "+delete"].iter().any(|flag| spec.contains(flag));
        format!("read {}, write {writes}", spec.contains("+access"))
    });
    Some((categories, permissions.collect()))
}

#[test]
fn every_command_has_the_categories_and_key_permissions_of_the_oldest_server_with_it() {
    let servers = [Program::Holdfast, Program::Redis72, Program::Redis88, Program::Valkey]
        .map(Program::start);
    let [mut ours, mut peers @ ..] = servers.each_ref().map(Server::client);
    let mut differences = Vec::new();
    for spec in command::all().iter().filter(|spec| spec.implemented) {
        let name = spec.full_name().to_string();
        let ours = requirements(&mut ours, &name).expect("it is implemented");
        assert_eq!(ours.1.len(), spec.keys.len(), "{name}");
        match peers.iter_mut().find_map(|peer| requirements(peer, &name)) {
            Some(theirs) if theirs != ours => {
                differences.push(format!("{name} {ours:?} {theirs:?}"))
            }
            _ => {}
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

/// Requests on one connection, which end as a restricted user.
const SESSION: &str = "ACL CAT nosuch;ACL CAT a b;ACL GENPASS 0;ACL GENPASS x;\
    ACL GENPASS 1 2;ACL LOG x;ACL LOG -1;ACL LOG 1 2;ACL LOAD;ACL SAVE;ACL GETUSER u;\
    ACL DELUSER u default;ACL SETUSER u (+get;ACL SETUSER u %~a;ACL SETUSER u %RR~a;\
    ACL SETUSER u ~* ~a;ACL SETUSER u &* &a;ACL SETUSER u <x;ACL SETUSER u #abc;\
    ACL SETUSER u +nosuch;ACL SETUSER u +@nosuch;ACL SETUSER u +config|;ACL SETUSER u -get|a;\
    ACL SETUSER u +config|get|a;ACL SETUSER u +config|nosuch;ACL SETUSER u (on);ACL USERS;\
    ACL SETUSER u on >pw >old <old ~a* %R~r* &news +@all -del -debug -save;ACL GETUSER u;\
    ACL DRYRUN x get a;ACL DRYRUN u nosuch;ACL DRYRUN u config nosuch;ACL DRYRUN u get;\
    AUTH u old;AUTH nobody pw;AUTH pw;HELLO 2 AUTH u x;HELLO 2 AUTH u x nosuch;AUTH u pw;\
    ACL WHOAMI;DEL a;DEL;DEBUG SLEEP 0;GET b;GET b;SET r 1;GET r;PUBLISH other x;PSUBSCRIBE n*;\
    SORT a BY nosort;SORT a BY w*;SORT_RO a GET #;SORT a STORE r;EVAL return(1) 1 b;\
    EVAL return(redis.call('get','b')) 0;EVAL return(redis.pcall('del','a')) 0;\
    EVAL return(redis.pcall('sort','a','get','*')) 0;\
    EVAL return{redis.acl_check_cmd('get','a'),redis.acl_check_cmd('set','r','1')} 0;\
    MULTI;GET b;SAVE;EXEC;MULTI;SORT a BY w*;ACL SETUSER u -get resetchannels resetkeys ~x;\
    GET a;SET a 1;PUBLISH news x;EXEC;ACL SETUSER u -exec;MULTI;EXEC;CLIENT KILL USER nobody;\
    RESET;ACL WHOAMI;ACL SETUSER default off;RESET;PING;AUTH u pw";

#[test]
fn replies_and_the_log_match_redis_7_2() {
    let servers = [Server::start(), Program::Redis72.start()];
    let [mut ours, mut theirs] = servers.each_ref().map(Server::client);
    assert_eq!(ours.line("ACL CAT"), theirs.line("ACL CAT").replace(']', " json search]"));
    assert_same_replies(&mut ours, &mut theirs, SESSION.split(';'));
    let log = |client: &mut Client| {
        client.line("HELLO 3");
        let entries = items(client.ask(&["ACL", "LOG", "99"]));
        let varies =
            |name: &str| name.contains("time") || ["age-seconds", "client-info"].contains(&name);
        let fields = |entry: &Value| {
            let Value::Map(fields) = entry else { panic!("no map") };
            let fields = fields.iter().map(|(name, value)| (show(name), show(value)));
            fields
                .map(|field| if varies(&field.0) { field.0 } else { field.0 + &field.1 })
                .collect::<Vec<_>>()
        };
        let counters = ["auth", "cmd", "key", "channel"];
        let counters = counters.map(|name| client.info(&format!("acl_access_denied_{name}")));
        (entries.iter().map(fields).collect::<Vec<_>>(), counters, client.line("ACL GETUSER u"))
    };
    assert_eq!(log(&mut ours), log(&mut theirs));
}

#[test]
fn every_command_and_category_of_newer_servers_is_accepted_in_rules() {
    let ours = Server::start();
    let mut ours = ours.client();
    for program in [Program::Redis88, Program::Valkey] {
        let server = program.start();
        for (list, prefix) in [("COMMAND LIST", "-"), ("ACL CAT", "+@")] {
            for name in server.client().line(list).trim_matches(['[', ']']).split(' ') {
                assert_eq!(ours.line(&format!("ACL SETUSER u {prefix}{name}")), "+OK", "{name}");
            }
        }
    }
}

#[test]
fn redis_py_and_ioredis_work_as_a_restricted_user() {
    let up = Up::start();
    run_libraries(&up, Connection::open, &[]);
}

#[test]
fn redis_py_and_ioredis_work_as_a_restricted_user_over_tls() {
    let certificates = Certificates::generate();
    let options = [certificates.tool_args(), vec!["-a".into(), "admin-pw".into()]].concat();
    let up = Up::with(&options.iter().map(String::as_str).collect::<Vec<_>>());
    let connect = |port| {
        let mut connection = Connection::open_tls(port, &certificates)?;
        connection.query("AUTH admin-pw")?;
        Ok(connection)
    };
    let (cert, key) = certificates.issue("app", "app");
    run_libraries(&up, connect, &[certificates.ca(), cert, key]);
}

/// Replaces `default` with the user `app` on every node, and runs both libraries as that user.
fn run_libraries(up: &Up, connect: impl Fn(u16) -> Result<Connection>, tls_files: &[String]) {
    let user = "ACL SETUSER app on >pw ~app:* +@read +@write +@connection +info \
        +cluster|slots +cluster|info";
    for node in 0..NODES {
        let mut connection = connect(up.port + node).expect("a connection");
        for line in [user, "ACL SETUSER default off"] {
            assert_eq!(connection.show(line).expect("a reply"), "+OK");
        }
    }
    for mut program in [python("restricted_user"), node(&modules(IOREDIS), "restricted_user")] {
        let outcome = Outcome::of(program.arg(up.port.to_string()).args(tls_files));
        assert_eq!(outcome.stdout, "20 keys, denied\n", "{}", outcome.stderr);
    }
}
