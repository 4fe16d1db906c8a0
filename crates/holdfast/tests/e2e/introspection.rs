//! COMMAND, HELP and INFO.

use testkit::client::{items, requests, show};
use testkit::{Server, wait_until};

#[test]
fn command_lists_the_implemented_commands() {
    let server = Server::start();
    let mut client = server.client();
    let count = client.integer("COMMAND COUNT");
    let all = items(client.ask(&["COMMAND"]));
    assert_eq!(all.len() as i64, count);
    let names: Vec<String> = items(client.ask(&["COMMAND", "LIST"])).iter().map(show).collect();
    let whole = names.iter().filter(|name| !name.contains('|')).count();
    assert_eq!(whole as i64, count);
    for name in ["get", "set", "del", "incr", "ping", "config", "config|get", "info", "bgsave"] {
        assert!(names.iter().any(|listed| listed == name), "{name} is not listed");
    }
    let spec = "[flags [+RO +access] begin_search [type index spec [index :1]] \
                find_keys [type range spec [lastkey :0 keystep :1 limit :0]]]";
    let get = "get :2 [+readonly +fast] :1 :1 :1 [+@read +@string +@fast] []";
    assert_eq!(client.line("COMMAND INFO GET"), format!("[[{get} [{spec}] []]]"));
    assert_eq!(client.line("COMMAND INFO nosuch"), "[(null)]");
    let docs = client.line("COMMAND DOCS get nosuch");
    assert!(docs.starts_with("[get [summary "), "{docs}");
    assert!(docs.contains("since 1.0.0") && docs.contains("group string"), "{docs}");
    assert_eq!(client.line("COMMAND GETKEYS set a b"), "[a]");
}

#[test]
fn help_lists_the_implemented_subcommands() {
    let server = Server::start();
    let mut client = server.client();
    let list = client.line("COMMAND LIST");
    let names: Vec<&str> = list.trim_matches(['[', ']']).split(' ').collect();
    for container in ["CLIENT", "COMMAND", "CONFIG", "LATENCY", "MEMORY", "SLOWLOG"] {
        let lines = items(client.ask(&[container, "HELP"]));
        let lines: Vec<String> = lines.iter().map(show).collect();
        let head = format!("+{container} <subcommand> [<arg> [value] [opt] ...].");
        assert!(lines[0].starts_with(&head), "{lines:?}");
        let prefix = format!("{}|", container.to_ascii_lowercase());
        let built: Vec<&str> = names.iter().filter_map(|name| name.strip_prefix(&prefix)).collect();
        assert!(built.contains(&"help"), "{container}");
        for name in built {
            let name = format!("+{}", name.to_ascii_uppercase());
            assert!(lines.contains(&name), "{container} HELP lacks {name}");
        }
    }
    assert!(client.line("OBJECT HELP").contains("ENCODING"));
    assert_eq!(client.line("CLUSTER HELP"), "-ERR This instance has cluster support disabled");
    assert!(client.line("CONFIG HELP x").starts_with("-ERR wrong number of arguments"));
}

#[test]
fn info_counts_clients() {
    let server = Server::start();
    let (mut client, mut other, mut waiting) = (server.client(), server.client(), server.client());
    assert_eq!(other.line("WATCH a b"), "+OK");
    waiting.send(&requests(["WAIT 1 100000"]));
    client.wait_for_info("blocked_clients", "1");
    for (field, value) in [
        ("connected_clients", "3"),
        ("clients_in_timeout_table", "1"),
        ("watching_clients", "1"),
        ("total_watched_keys", "2"),
        ("maxclients", "10000"),
        ("tracking_clients", "0"),
    ] {
        assert_eq!(client.info(field), value, "{field}");
    }
    wait_until("commands are seen to be many", || {
        client.lines(&["PING"; 500]);
        let rate = client.number("instantaneous_ops_per_sec");
        rate > 10
    });
    let text = client.line("INFO everything");
    let mut names: Vec<&str> = text.lines().filter_map(|line| line.split(':').next()).collect();
    // As in Redis, each module has a line with that name.
    names.retain(|name| !name.is_empty() && *name != "module");
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count, "a field is there twice");
}

#[test]
fn info_reports_fields_and_counters() {
    let server = Server::start();
    let mut client = server.client();
    assert_eq!(client.info("tcp_port"), server.port.to_string());
    assert_eq!(client.info("redis_mode"), "standalone");
    assert_eq!(client.info("role"), "master");
    assert_eq!(client.info("run_id").len(), 40);
    let processed = client.number("total_commands_processed");
    assert_eq!(client.line("SET a 1"), "+OK");
    for line in ["GET a", "GET a", "GET none", "NOSUCH", "GET", "INCR a"] {
        client.line(line);
    }
    // INFO itself is counted when it has ended, like the six before it that ran.
    let now = client.number("total_commands_processed");
    assert_eq!(now - processed, 6);
    assert_eq!(client.info("keyspace_hits"), "2");
    assert_eq!(client.info("keyspace_misses"), "1");
    assert_eq!(client.info("errorstat_ERR"), "count=2");
    assert_eq!(client.info("rdb_changes_since_last_save"), "2");
    assert!(client.info("cmdstat_get").starts_with("calls=3,"));
    assert!(client.info("cmdstat_get").ends_with(",rejected_calls=1,failed_calls=0"));
    for line in ["CONFIG GET", "CONFIG NOSUCH", "CONFIG"] {
        assert!(client.line(line).starts_with("-ERR "), "{line}");
    }
    assert!(client.info("cmdstat_config").contains("rejected_calls=1,"));
    assert!(client.info("cmdstat_config|get").contains("rejected_calls=1,"));
    assert_eq!(client.info("db0"), "keys=1,expires=0,avg_ttl=0");
    assert!(client.info("latency_percentiles_usec_get").starts_with("p50="));
    let keyspace = client.line("INFO keyspace");
    assert_eq!(keyspace, "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\n");
    assert!(!client.line("INFO").contains("# Commandstats"));
    assert_eq!(client.line("CONFIG RESETSTAT"), "+OK");
    assert_eq!(client.info("total_connections_received"), "0");
}

#[test]
fn event_loop_fields_count_a_nested_command_once() {
    let server = Server::start();
    let mut client = server.client();
    for line in ["MULTI", "SETRANGE other 8000000 x", "EXEC"] {
        client.line(line);
    }
    client.call(&["EVAL", "redis.call('SETRANGE', 'key', 8000000, 'x')", "0"]);
    let info = client.line("INFO all");
    let number = |name: &str, before: &str| -> i64 {
        let line = info.lines().find(|line| line.starts_with(name)).expect(name);
        let digits = line.split_once(before).expect(before).1.split(',').next();
        digits.and_then(|digits| digits.parse().ok()).expect("a number")
    };
    let outer = ["cmdstat_multi", "cmdstat_exec", "cmdstat_eval"].map(|name| number(name, "usec="));
    let others = info.lines().filter(|line| line.starts_with("cmdstat_ping"));
    let others: i64 = others.map(|line| number(line, "usec=")).sum();
    let difference = number("eventloop_duration_cmd_sum", ":") - outer.iter().sum::<i64>() - others;
    // Each total is rounded.
    assert!(difference.abs() <= 4, "{info}");
    wait_until("the iteration is reported", || {
        let values = client.infos(["eventloop_cycles", "eventloop_duration_sum"]);
        let [cycles, micros] = values.map(|value| value.parse::<i64>().expect("a number"));
        cycles >= 4 && micros >= outer[1]
    });
}
