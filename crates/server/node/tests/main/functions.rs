//! Function libraries are data: replicas and files have them, and they run without being loaded
//! again.

use crate::deployment::{Deployment, replies, request};
use machine::Span;

const SHOP: &str = "#!lua name=shop
    redis.register_function{function_name='price', flags={'no-writes'},
        callback=function(keys) return redis.call('GET', keys[1]) end}
    redis.register_function('sell', function(keys, args)
        return redis.call('INCRBY', keys[1], args[1])
    end)";

fn load(d: &mut Deployment, text: &str) -> String {
    d.ask_words(0, &[b"FUNCTION", b"LOAD", b"REPLACE", text.as_bytes()])
}

#[test]
fn a_replica_has_the_functions_of_its_primary() {
    let mut d = Deployment::new(1, 3);
    assert_eq!(load(&mut d, SHOP), "shop");
    d.attach(1, 0);
    assert_eq!(d.ask(0, "FCALL sell 1 pen 5"), ":5");
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "FCALL price 1 pen"), "5");
    assert!(d.ask(1, "FCALL sell 1 pen 5").starts_with("-READONLY"));
    // A replicated library replaces one that has already run.
    load(&mut d, &SHOP.replace("'GET'", "'EXISTS'"));
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "FCALL price 1 pen"), ":1");
    assert_eq!(d.info(1, "number_of_functions"), "2");
    assert_eq!(d.ask(0, "FUNCTION DELETE shop"), "OK");
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "FCALL price 1 pen"), "-ERR Function not found");
    assert_eq!(d.info(1, "number_of_libraries"), "0");
}

#[test]
fn functions_survive_a_restart() {
    for logged in [false, true] {
        let mut d = Deployment::with(2, 1, move |config| config.aof.on = logged);
        d.world.run_for(Span::secs(1));
        assert_eq!(load(&mut d, SHOP), "shop");
        let payload = d.try_ask(0, request(&[b"FUNCTION", b"DUMP"])).expect("an answer");
        assert_eq!(d.ask(0, "FUNCTION FLUSH"), "OK");
        let payload = payload.as_bytes().expect("a string");
        assert_eq!(d.ask_words(0, &[b"FUNCTION", b"RESTORE", payload]), "OK");
        if !logged {
            assert_eq!(d.ask(0, "SAVE"), "OK");
        }
        d.world.run_for(Span::secs(2));
        d.restart(0);
        assert_eq!(d.ask(0, "FCALL sell 1 pen 5"), ":5");
    }
}

#[test]
fn a_running_function_shows_in_stats_and_can_be_killed() {
    let mut d = Deployment::new(4, 1);
    load(&mut d, "#!lua name=a\nredis.register_function('f', function() while true do end end)");
    let caller = d.sent(0, "FCALL f 1 k");
    let stats = d.ask(0, "FUNCTION STATS");
    assert!(stats.starts_with("running_script name f command FCALL f 1 k duration_ms"), "{stats}");
    assert!(d.ask(0, "SCRIPT KILL").starts_with("-BUSY"));
    assert_eq!(d.ask(0, "FUNCTION KILL"), "OK");
    assert!(d.ask(0, "FUNCTION STATS").starts_with("running_script (null)"));
    assert!(replies(&caller)[0].starts_with("-ERR Script killed by user with FUNCTION KILL"));
}
