//! Many keys of a deployment expire at once.

use crate::deployment::Deployment;
use machine::Span;

const KEYS: u64 = 40_000;

#[test]
fn the_primary_deletes_expired_keys_no_faster_than_its_replicas() {
    let mut d = Deployment::replica_set();
    let fill = format!("for i = 1, {KEYS} do redis.call('set', i, 1, 'px', 1) end");
    assert_eq!(d.ask(0, "DEBUG SET-ACTIVE-EXPIRE 0"), "OK");
    assert_eq!(d.ask_words(0, &[b"EVAL", fill.as_bytes(), b"0"]), "(null)");
    d.world.pause(d.machines[2]);
    assert_eq!(d.ask(0, "DEBUG SET-ACTIVE-EXPIRE 1"), "OK");
    d.world.run_for(Span::millis(200));
    let expired = d.count(0, "expired_keys");
    assert!((1..KEYS / 4).contains(&expired), "{expired}");
    d.world.resume(d.machines[2]);
    d.world.run_for(Span::millis(200));
    assert_eq!(d.count(0, "expired_keys"), KEYS);
}

#[test]
fn a_lost_replica_does_not_stop_the_expiry() {
    let mut d = Deployment::replica_set();
    let fill = format!("for i = 1, {KEYS} do redis.call('set', i, 1, 'px', 500) end");
    assert_eq!(d.ask_words(0, &[b"EVAL", fill.as_bytes(), b"0"]), "(null)");
    d.world.pause(d.machines[2]);
    d.world.run_for(Span::secs(10));
    assert_eq!(d.count(0, "expired_keys"), KEYS);
}
