//! Streams exchanged between Holdfast and Redis, through replication and files.

use rustix::process::Signal;
use testkit::client::Client;
use testkit::{Program, Server, wait_until};

const BOTH_WAYS: [[Program; 2]; 2] =
    [[Program::Holdfast, Program::Redis], [Program::Redis, Program::Holdfast]];

fn work(client: &mut Client) {
    client.line("XGROUP CREATE s g 0 MKSTREAM");
    for n in 0..300 {
        let id = client.line(&format!("XADD s MAXLEN ~ 150 LIMIT 500 * field{} {n}", n % 7 / 6));
        client.line(&format!("XREADGROUP GROUP g c{} STREAMS s >", n % 3));
        let line = match n % 9 {
            0 => format!("XDEL s {id}"),
            1 => format!("XCLAIM s g other 0 {id}"),
            2 => String::from("XAUTOCLAIM s g heir 0 0 COUNT 2"),
            _ => format!("XACK s g {id}"),
        };
        assert!(!client.line(&line).starts_with('-'), "{line}");
    }
}

fn state(server: &Server) -> [String; 2] {
    ["XRANGE s - +", "XPENDING s g"].map(|line| server.client().line(line))
}

#[test]
fn streams_replicate_between_redis_and_holdfast() {
    for programs in BOTH_WAYS {
        let [primary, replica] =
            programs.map(|program| program.start_with(&["--repl-diskless-sync-delay", "0"]));
        let mut client = primary.client();
        work(&mut client);
        replica.client().line(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
        wait_until("it has the snapshot", || state(&replica) == state(&primary));
        work(&mut client);
        wait_until("it has the changes", || state(&replica) == state(&primary));
        assert_eq!(client.info("sync_full"), "1");
    }
}

#[test]
fn saved_streams_are_interchangeable_with_redis() {
    for ([writer, reader], log) in BOTH_WAYS.into_iter().flat_map(|way| [(way, "no"), (way, "yes")])
    {
        let server = writer.start_with(&["--appendonly", log]);
        work(&mut server.client());
        assert_eq!(server.client().line("SAVE"), "+OK");
        let before = state(&server);
        let (_, dir) = server.stop(Signal::KILL);
        assert_eq!(state(&Server::of(reader, dir, &["--appendonly", log])), before);
    }
}
