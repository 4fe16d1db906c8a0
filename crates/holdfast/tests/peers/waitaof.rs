//! WAITAOF between real processes, including redis-server 7.0, which does not support it.

use crate::replication::PAIRS;
use crate::support::aof_replay::AOF;
use crate::support::replication::{replicate_from, start};
use testkit::Program;

#[test]
fn replicas_report_fsynced_offsets_compatibly_with_redis_7_0() {
    for (ours, theirs) in PAIRS {
        let (primary, replica) = (start(ours, &AOF), start(theirs, &AOF));
        replicate_from(&replica, primary.port);
        let mut client = primary.client();
        assert_eq!(client.line("SET a 1"), "+OK");
        match (ours, theirs) {
            (Program::Holdfast, Program::Holdfast) => {
                assert_eq!(client.line("WAITAOF 1 1 0"), "[:1 :1]");
            }
            // Redis 7.0 never reports an fsynced offset.
            (Program::Holdfast, _) => {
                assert_eq!(client.line("WAITAOF 1 0 0"), "[:1 :0]");
                assert_eq!(client.line("WAITAOF 1 1 200"), "[:1 :0]");
            }
            // Redis 7.0 ignores the fsynced offset that Holdfast reports, and rejects only the
            // handshake's REPLCONF copy and version.
            _ => assert_eq!(client.info("total_error_replies"), "2"),
        }
        assert_eq!(client.line("WAIT 1 0"), ":1", "{ours:?} and {theirs:?}");
        assert_eq!(replica.client().info("master_link_status"), "up");
    }
}
