//! The cluster features of Valkey 9.1 and Redis 8.8, compared with them and in mixed clusters.

use crate::shard::{meet, node, wait_for_reply};
use testkit::Program;

#[test]
fn availability_zones_are_reported_and_exchanged_with_valkey() {
    let ours = node(Program::Holdfast, "0 99", &["--availability-zone", "east"]);
    let theirs = node(Program::Valkey, "100 16383", &["--availability-zone", "west"]);
    meet(&ours, &theirs);
    for (server, own) in [(&ours, "east"), (&theirs, "west")] {
        let mut client = server.client();
        assert_eq!(client.info("availability_zone"), own);
        assert!(client.line("HELLO 3").ends_with(&format!(", availability_zone: {own}}}")));
        for zone in ["east", "west"] {
            wait_for_reply(server, "CLUSTER SLOTS", &format!("[availability-zone {zone}]"));
            wait_for_reply(server, "CLUSTER SHARDS", &format!("online availability-zone {zone}]"));
        }
    }
}
