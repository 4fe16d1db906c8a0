//! Reads on replicas behind a standalone proxy, and `holdfast lossless compare`.

use super::exactly_once::CLUSTER;
use super::standalone_proxy::Proxy;
use testkit::client::Client;
use testkit::deployment::{Deployment, connect, expect, peers, query, tool};
use testkit::{Outcome, wait_until};

/// Three copies in three zones.
fn start(topology: &str) -> Deployment {
    let mut set = Deployment::declare(3, &format!("{topology}\nenable-debug-command yes"));
    (0..3).for_each(|zone| set.add(&format!("availability-zone zone-{zone}")));
    set.settle();
    set
}

fn gets(set: &Deployment, index: usize) -> u64 {
    let info = query(set.servers[index].port, "INFO commandstats").unwrap();
    let calls = info.split_once("cmdstat_get:calls=").and_then(|(_, rest)| rest.split_once(','));
    calls.map_or(0, |(calls, _)| calls.parse().unwrap())
}

#[test]
fn a_proxy_reads_its_own_writes_from_the_replica_in_its_zone() {
    for topology in ["", CLUSTER] {
        let mut set = start(topology);
        let replicas = set.with_role("replica");
        let proxies = Vec::from_iter(replicas.iter().map(|near| {
            let zone = format!("zone-{near}");
            let command = tool(&["proxy", "--read-from-replicas", "--availability-zone", &zone]);
            Proxy::start(command, &peers(set.first, 3))
        }));
        let mut count = 0;
        let mut write_and_read = |client: &mut Client| {
            count += 1;
            assert_eq!(client.line("INCR n"), format!(":{count}"));
            assert_eq!(client.line("GET n"), count.to_string());
        };
        for (proxy, near) in proxies.iter().zip(&replicas) {
            proxy.wait_until_ready();
            let (mut client, before) = (connect(proxy.port), gets(&set, *near));
            wait_until("reads on the near replica", || {
                write_and_read(&mut client);
                gets(&set, *near) > before + 50
            });
        }
        let mut client = connect(proxies[0].port);
        assert!(client.line("OBJECT IDLETIME n").starts_with(':'));
        let served = query(set.servers[set.primary()].port, "INFO commandstats").unwrap();
        assert!(served.contains("cmdstat_object|idletime:calls=1,"), "{served}");
        write_and_read(&mut client);
        set.kill(&[replicas[0]]);
        (0..50).for_each(|_| write_and_read(&mut client));
    }
}

#[test]
fn compare_reports_a_primary_that_differs_although_that_hands_over_at_once() {
    let set = start("");
    let port = set.servers[set.primary()].port;
    expect(port, "DEBUG LOCAL-WRITE SET price 11", "OK");
    let address = format!("127.0.0.1:{port}");
    let found = Outcome::of(&mut tool(&["lossless", "compare", &address]));
    assert!(found.assert_code(1).stdout.starts_with(&format!("{address} differs")));
}

#[test]
fn compare_names_only_the_copies_that_it_has_compared() {
    let mut set = start("");
    let (primary, replicas) = (set.primary(), set.with_role("replica"));
    let [first, absent, second] = [primary, replicas[0], replicas[1]]
        .map(|index| format!("127.0.0.1:{}", set.servers[index].port));
    set.kill(&[replicas[0]]);
    expect(set.servers[primary].port, "INFO replication", "lossless_copies:2");
    let equal = Outcome::of(&mut tool(&["lossless", "compare", &first]));
    let text = &equal.assert_code(0).stdout;
    assert!(text.contains(&format!("{first}, {second}")) && !text.contains(&absent), "{text}");
}

#[test]
fn the_tools_name_a_key_that_differs_and_its_copy_is_repaired() {
    let set = start("");
    let (primary, replica) = (set.primary(), set.with_role("replica")[0]);
    let (seed, port) = (format!("127.0.0.1:{}", set.first), set.servers[replica].port);
    let run = |words: &[&str]| Outcome::of(&mut tool(&[words, &[&seed]].concat()));
    expect(set.servers[primary].port, "SET price 10", "OK");
    assert!(run(&["lossless", "compare"]).assert_code(0).stdout.contains("are equal"));
    expect(port, "DEBUG LOCAL-WRITE SET price 11", "OK");
    let found = run(&["lossless", "compare"]);
    let finding = format!("127.0.0.1:{port} differs from the other copies in \"price\"");
    assert!(found.code == Some(1) && found.stdout.contains(&finding), "{}", found.stdout);
    wait_until("the repair", || query(port, "GET price").is_ok_and(|price| price == "10"));
    assert!(run(&["doctor"]).stdout.contains("\"price\""));
    assert!(
        run(&["lossless", "compare", "--json"])
            .assert_code(0)
            .stdout
            .contains("\"difference\": null")
    );
}
