//! Plans for invented replies. The simulator tests whole recoveries.

use crate::{Action, Choices, Plan, Server};

const LOST: Choices = Choices { keep: None, witnesses_lost: true };
/// A replica of shard `a`, which has one of its three witnesses left.
const BLOCKED: &str = "role:slave lossless:blocked lossless_shard:a lossless_term:2 \
    lossless_data_term:2 lossless_in_sync:1 lossless_witnesses:3 lossless_witnesses_reachable:1";
/// The primary of shard `b`, which has superseded `a`.
const RECOVERED: &str = "role:master lossless:degraded lossless_shard:b lossless_term:3 \
    lossless_in_sync:1 lossless_serving:1 lossless_witnesses:1 lossless_witnesses_reachable:1 \
    lossless_generation:1.bb lossless_supersedes:a";

/// Each server has the fields of its first text, and those of the second unless the first has them.
fn servers(fields: &[(&str, &str)]) -> Vec<Server> {
    let server = |(index, (own, usual)): (usize, &(&str, &str))| {
        let info = format!("{own} {usual}").replace(' ', "\r\n");
        Server::read(format!("s{index}"), Vec::new(), &info, "")
    };
    fields.iter().enumerate().map(server).collect()
}

fn commands(servers: &[Server], choices: Choices) -> Vec<String> {
    let mut sent = Vec::new();
    let Ok(()) = Plan::new(servers, choices, 0xcc).carry_out(|server, words| {
        sent.push(format!("s{server} {}", words.join(" ").replace("00000000000000", "")));
        Ok::<_, std::convert::Infallible>(format!("record-of-s{server}"))
    });
    sent
}

fn refusal(servers: &[Server], choices: Choices) -> String {
    let plan = Plan::new(servers, choices, 0xcc);
    assert_eq!(plan.steps, []);
    let Action::None(why) = &plan.shards[0].action else { panic!("{plan:?}") };
    why.clone()
}

#[test]
fn the_best_copy_starts_a_generation_only_if_the_witnesses_are_given_up() {
    let set = servers(&[("master_repl_offset:5", BLOCKED), ("master_repl_offset:9", BLOCKED)]);
    let expected =
        ["s1 LOSSLESS RECOVER 1.cc KEEP", "s0 LOSSLESS RECOVER 1.cc FOLLOW record-of-s1"];
    assert_eq!(commands(&set, LOST), expected);
    assert!(refusal(&set, Choices::default()).contains("--witnesses-lost"));
}

#[test]
fn a_majority_of_witnesses_that_have_been_replaced_counts_as_lost() {
    let set = servers(&[("lossless_witnesses_reachable:2 lossless_witnesses_outdated:1", BLOCKED)]);
    assert!(refusal(&set, Choices::default()).contains("--witnesses-lost"));
    assert_eq!(commands(&set, LOST), ["s0 LOSSLESS RECOVER 1.cc KEEP"]);
}

#[test]
fn a_second_run_takes_in_what_the_first_has_left_although_that_has_a_higher_offset() {
    let set = servers(&[("master_repl_offset:99", BLOCKED), ("master_repl_offset:9", RECOVERED)]);
    let expected = ["s1 LOSSLESS RECOVER 1.bb", "s0 LOSSLESS RECOVER 1.bb FOLLOW record-of-s1"];
    assert_eq!(commands(&set, Choices::default()), expected);
}

#[test]
fn a_recovered_shard_without_replicas_enters_the_generation_of_a_second_run() {
    let recovered = "lossless:blocked lossless_supersedes:other deployment_id:00000000000000bb \
        deployment_former_ids:00000000000000aa";
    let left = "deployment_id:00000000000000aa lossless_superseded:recovery";
    let cluster = servers(&[(left, BLOCKED), (recovered, RECOVERED)]);
    let expected = ["s0 LOSSLESS RECOVER 2.cc KEEP", "s1 LOSSLESS RECOVER 2.cc"];
    assert_eq!(commands(&cluster, LOST), expected);
}

#[test]
fn a_superseded_copy_is_kept_if_the_later_generation_has_lost_its_data() {
    let emptied = "lossless:lost lossless_in_sync:0 lossless_serving:0";
    let set = servers(&[("master_repl_offset:9", BLOCKED), (emptied, RECOVERED)]);
    assert_eq!(commands(&set, LOST).last().unwrap(), "s0 LOSSLESS TAKEOVER FORCE");
}

#[test]
fn a_superseded_server_is_not_recovered_by_default_while_its_successor_is_silent() {
    let set = servers(&[("lossless_superseded:recovery", BLOCKED)]);
    assert!(refusal(&set, LOST).contains("a generation that does not answer"));
    assert_eq!(
        commands(&set, Choices { keep: Some(0), ..LOST }),
        ["s0 LOSSLESS RECOVER 1.cc KEEP"]
    );
}

#[test]
fn a_successor_that_takes_no_part_does_not_permit_a_second_generation() {
    let superseded = "deployment_id:1 lossless_superseded:recovery";
    let set = servers(&[(superseded, BLOCKED), ("deployment_id:bb", RECOVERED)]);
    assert!(refusal(&set, LOST).contains("has been superseded"));
}

#[test]
fn separate_recoveries_are_never_merged() {
    let rival = "lossless_shard:c lossless_generation:1.dd";
    let set = servers(&[("", RECOVERED), (rival, RECOVERED), ("", BLOCKED)]);
    assert!(refusal(&set, LOST).contains("recovered separately"));
}

#[test]
fn shards_that_different_runs_have_recovered_end_with_one_deployment_id() {
    let first = "deployment_id:bb deployment_former_ids:1";
    let second = "deployment_id:aa deployment_former_ids:1 lossless_shard:d lossless_supersedes:c \
                  lossless_generation:2.aa";
    let cluster = servers(&[(first, RECOVERED), (second, RECOVERED)]);
    assert_eq!(commands(&cluster, Choices::default()), ["s0 LOSSLESS RECOVER 2.aa"]);
}

#[test]
fn clones_and_members_of_another_deployment_take_no_part() {
    let clone = "deployment_id:1 lossless_superseded:duplicate master_repl_offset:9";
    let set = servers(&[
        ("deployment_id:1", BLOCKED),
        (clone, BLOCKED),
        ("deployment_id:2 lossless_shard:f", BLOCKED),
        ("deployment_id:1", "role:master lossless:off"),
    ]);
    assert_eq!(commands(&set, LOST), ["s0 LOSSLESS RECOVER 1.cc KEEP", "s3 LOSSLESS RECOVER 1.cc"]);
}

#[test]
fn a_cluster_gives_up_the_lost_nodes_of_the_recovered_shard_only() {
    let nodes = "p1 h:1@1 master - 0 0 1 connected 0-9\nr1 h:2@2 slave p1 0 0 1 connected\n\
                 p2 h:3@3 master - 0 0 2 connected 10-19\nr2 h:4@4 slave p2 0 0 2 connected\n\
                 x2 h:5@5 slave p2 0 0 2 connected\n";
    let node = |id: &str, port, info: &str| {
        let own = nodes.replace(&format!("@{port} "), &format!("@{port} myself,"));
        Server::read(id.into(), Vec::new(), &info.replace(' ', "\r\n"), &own)
    };
    let cluster =
        [node("r1", 2, BLOCKED), node("p2", 3, "lossless:off"), node("x2", 5, "role:slave")];
    let expected = [
        "s0 LOSSLESS RECOVER 1.cc KEEP GIVEUP p1",
        "s1 LOSSLESS RECOVER 1.cc GIVEUP p1",
        "s2 CLUSTER FORGET p1",
    ];
    assert_eq!(commands(&cluster, LOST), expected);
}
