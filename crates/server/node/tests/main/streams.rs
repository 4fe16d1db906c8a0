//! Blocking XREAD and XREADGROUP.

use crate::deployment::{Client, Deployment, line, replies};
use machine::Span;

fn reader(d: &mut Deployment, server: usize, words: &str) -> Client {
    let desk = d.send(server, line(words));
    assert_eq!(got(d, &desk), "", "{words} does not wait");
    desk
}

fn got(d: &mut Deployment, desk: &Client) -> String {
    d.world.run_for(Span::millis(500));
    replies(desk).concat()
}

#[test]
fn an_entry_goes_to_every_xread_and_to_the_first_consumer_of_a_group() {
    let mut d = Deployment::new(81, 1);
    d.ask(0, "XGROUP CREATE s g $ MKSTREAM");
    d.ask(0, "XGROUP CREATE t g $ MKSTREAM");
    let readers = [
        "XREADGROUP GROUP g first BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP g second BLOCK 0 STREAMS s t > >",
        "XREADGROUP GROUP g third BLOCK 0 STREAMS t >",
        "XREAD BLOCK 0 STREAMS none s $ $",
        "XREAD BLOCK 0 STREAMS s 5",
    ]
    .map(|words| reader(&mut d, 0, words));
    assert_eq!(d.info(0, "total_blocking_keys_on_nokey"), "2");
    for (words, replies) in [
        ("XADD s 1 a b", ["s 1-0 a b", "", "", "s 1-0 a b", ""]),
        // The second has kept its place, though there was nothing left for it before.
        ("XADD t 2 a b", ["", "t 2-0 a b", "", "", ""]),
        ("XADD s 6 a b", ["", "", "", "", "s 6-0 a b"]),
        ("XGROUP SETID t g 0", ["", "", "t 2-0 a b", "", ""]),
    ] {
        d.ask(0, words);
        assert_eq!(readers.each_ref().map(|desk| got(&mut d, desk)), replies, "{words}");
    }
    assert_eq!(d.info(0, "total_blocking_keys_on_nokey"), "0");
}

#[test]
fn deleting_a_group_unblocks_only_its_consumers() {
    let mut d = Deployment::new(82, 1);
    let plain = reader(&mut d, 0, "XREAD BLOCK 0 STREAMS s $");
    for end in ["DEL s", "FLUSHALL", "PEXPIRE s 50", "RENAME s t", "XGROUP DESTROY s g"] {
        d.ask(0, "XGROUP CREATE s g $ MKSTREAM");
        let member = reader(&mut d, 0, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
        d.ask(0, end);
        assert!(got(&mut d, &member).starts_with("-NOGROUP"), "{end}");
    }
    d.ask(0, "XADD s 1 a b");
    assert_eq!(got(&mut d, &plain), "s 1-0 a b");
}

#[test]
fn a_replica_serves_xread_and_keeps_pending_entries_when_promoted() {
    let mut d = Deployment::chain(83, 2);
    d.ask(0, "XGROUP CREATE s g $ MKSTREAM");
    let member = reader(&mut d, 0, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    let plain = reader(&mut d, 1, "XREAD BLOCK 0 STREAMS s $");
    let entry = format!("s {} a b", d.ask(0, "XADD s * a b"));
    assert_eq!([got(&mut d, &member), got(&mut d, &plain)], [entry.as_str(); 2]);
    assert_eq!(d.ask(1, "XINFO GROUPS s"), d.ask(0, "XINFO GROUPS s"));
    d.ask(1, "REPLICAOF NO ONE");
    assert_eq!(d.ask(1, "XREADGROUP GROUP g c STREAMS s >"), "(null)");
    assert_eq!(d.ask(1, "XREADGROUP GROUP g c STREAMS s 0"), entry);
}
