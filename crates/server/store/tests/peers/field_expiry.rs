//! Hash field expiry under random commands, compared with Valkey, and payloads exchanged with both
//! vendors.

use crate::support::field_expiry::HashLines;
use crate::support::harness::{Store, value};
use crate::support::peer::Peer;
use machine::Rng;
use store::rdb::Vendor;
use testkit::Program;
use testkit::client::show;

/// In the year 2096, so that nothing expires during a test.
const FUTURE: u64 = 4_000_000_000_000;

fn lines(seed: u64) -> HashLines {
    HashLines { rng: Rng::new(seed), width: [3, 40, 600][seed as usize % 3], unit: 250 }
}

/// A command that may be invalid, or that takes seconds.
fn unusual(lines: &mut HashLines) -> String {
    const COMMANDS: &str = "hexpire a 900,hpexpire a 900000,hexpireat a 4000000020,hexpire a -1,\
        hexpire a 0,hpexpire a 9223372036854775807,hexpireat a x,hexpire text 9,hexpiretime b,\
        hpersist a,hpersist text,httl text,httl none,hgetdel a,hgetdel text,hgetex a,hgetex text,\
        hgetex none,hsetex a,hsetex text,hsetex c";
    const OPTIONS: &str = ",,,,, nx, XX, gt, fnx, FXX, persist, keepttl, \
        ex, exat 4000000030, px -1, ex 0, pxat x, zz";
    const FIELDS: &str = "FIELDS 1 f1,fields 2 f1 f2,fields 1 f1 v,fields 0 f1,fields -1 f1,\
        fields x f1,fields 9223372036854775807 f1 v,field 1 f1,fields 3 f1 f2";
    let mut pick = |list: &'static str| lines.pick(&list.split(',').collect::<Vec<_>>());
    let (name, fields) = (pick(COMMANDS), pick(FIELDS));
    let options = [pick(OPTIONS), pick(OPTIONS)].concat();
    // Valkey 9.1.0 does not check the keyword FIELDS of the commands without options.
    let without_options = ["hexpiretime", "hpersist", "httl", "hgetdel"];
    if without_options.iter().any(|prefix| name.starts_with(prefix)) {
        format!("{name} {}", fields.replace("field ", "fields "))
    } else {
        format!("{name}{options} {fields}")
    }
}

#[test]
fn replies_and_notifications_match_valkey() {
    let mut peer = Peer::of(Program::Valkey);
    for seed in 0..30 {
        let (mut store, mut lines) = (Store::new(false), lines(seed));
        peer.line("flushall");
        store.line("set text v");
        peer.line("set text v");
        peer.events();
        for step in 0..400 {
            let is_valid = seed % 2 == 0 || step % 2 == 0;
            let line = if is_valid { lines.valid(FUTURE) } else { unusual(&mut lines) };
            let (theirs, ours) = (peer.line(&line), store.line(&line));
            // Relative times differ by the clocks.
            let is_relative = line.starts_with("hpexpiretime a") && seed % 2 == 1;
            if !is_relative {
                assert_eq!(show(&value(&ours.reply)), show(&value(&theirs)), "{seed}: {line}");
            }
            let events: Vec<&str> = ours.events.iter().map(|event| &event[2..]).collect();
            assert_eq!(events, peer.events(), "{seed}: {line}");
        }
    }
}

#[test]
fn payloads_are_exchanged_with_both_vendors() {
    for (program, vendor) in [(Program::Redis88, Vendor::Redis), (Program::Valkey, Vendor::Valkey)]
    {
        let mut peer = Peer::of(program);
        for seed in 0..9 {
            let (mut store, mut lines) = (Store::new(false), lines(seed));
            store.thresholds.rdb.vendor = vendor;
            (0..600).for_each(|_| drop(store.line(&lines.valid(FUTURE))));
            store.line("hsetex a pxat 4000000000123 fields 1 f1 v");
            let names = store.show("hkeys a").replace(['[', ']'], "");
            let fields = format!("fields {} {names}", names.split(' ').count());
            let reads = [format!("hpexpiretime a {fields}"), format!("hgetex a {fields}")];
            peer.send(&[b"restore", b"a", b"0", &store.dump(b"a"), b"replace"]);
            assert_eq!(peer.reply(), b"+OK\r\n");
            let (theirs, mut copy) = (value(&peer.line("dump a")), Store::new(false));
            copy.run(&[b"restore", b"a", b"0", theirs.as_bytes().expect("a payload")]);
            for read in reads.iter().map(String::as_str).chain(["hlen a"]) {
                assert_eq!(peer.line(read), store.line(read).reply, "{program:?} {seed}");
                assert_eq!(copy.line(read).reply, store.line(read).reply, "{program:?} {seed}");
            }
        }
    }
}
