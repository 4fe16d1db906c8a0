//! Running scripts. The expected replies are those of Redis 7.0.

use machine::Level;
use script::{Call, Engine, Host, Outcome, Propagation, digest};
use wire::reply::{Protocol, Reply};

/// A server with one command that gives back its arguments, and some with replies of each kind.
#[derive(Default)]
struct Echo {
    protocol: Protocol,
    log: Vec<String>,
}

impl Host for Echo {
    fn call(&mut self, args: &[&[u8]], reply: &mut Vec<u8>) {
        let mut reply = Reply::new(reply, self.protocol);
        match args[0] {
            b"echo" => {
                reply.array(args.len() - 1);
                args[1..].iter().for_each(|arg| reply.bulk(arg));
            }
            b"set" => reply.ok(),
            b"one" => reply.integer(1),
            b"nothing" => reply.null(),
            b"map" => {
                reply.map(1);
                reply.bulk(b"a");
                reply.double(1.5);
            }
            b"wrong" => reply.error("WRONGTYPE Operation"),
            _ => reply.error("ERR Unknown Redis command called from script"),
        }
    }

    fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    fn set_propagation(&mut self, _: Propagation) {}

    fn may_run(&mut self, args: &[&[u8]]) -> Option<bool> {
        (args[0] == b"echo").then_some(true)
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        self.log.push(format!("{level:?} {}", String::from_utf8_lossy(text)));
    }
}

fn run_in(engine: &mut Engine, text: &str) -> String {
    let mut buffer = Vec::new();
    let name = digest(text.as_bytes());
    match engine.compile(text.as_bytes()) {
        Ok(script) => {
            let call = Call { name: &name, keys: &[b"k1"], args: &[b"a1", b"a2"] };
            let (mut host, mut reply) = (Echo::default(), Reply::new(&mut buffer, Protocol::Resp2));
            let mut outcome = engine.start(&script, call, &mut host, &mut reply);
            while outcome == Outcome::Paused {
                outcome = engine.resume(&name, &mut host, &mut reply);
            }
            engine.forget(script);
        }
        Err(why) => return why,
    }
    let text = String::from_utf8_lossy(&buffer).replace("\r\n", " ");
    text.trim_end().replace(&name, "SHA")
}

fn run(text: &str) -> String {
    run_in(&mut Engine::new("7.0.15").unwrap(), text)
}

#[track_caller]
fn check(cases: &[(&str, &str)]) {
    let mut engine = Engine::new("7.0.15").unwrap();
    for (text, reply) in cases {
        assert_eq!(run_in(&mut engine, text), *reply, "{text}");
    }
}

#[test]
fn values_become_replies() {
    check(&[
        ("return 3.99", ":3"),
        ("return -3.99", ":-3"),
        ("return 2^70", ":-9223372036854775808"),
        ("return 'a'", "$1 a"),
        ("return nil", "$-1"),
        ("return true", ":1"),
        ("return false", "$-1"),
        ("return", "$-1"),
        ("return {1,nil,3}", "*1 :1"),
        ("return {1,{'a',{}},true}", "*3 :1 *2 $1 a *0 :1"),
        ("return {err='My Err'}", "-My Err"),
        ("return {err='My\\r\\nErr\\r\\n'}", "-My  Err"),
        ("return {ok='a\\r\\nb\\0c'}", "+a  b"),
        ("return {double=3.5}", "$3 3.5"),
        ("return {map={a=1}}", "*2 $1 a :1"),
        ("return {set={a=true}}", "*1 $1 a"),
        ("return {KEYS[1], ARGV[2], #ARGV}", "*3 $2 k1 $2 a2 :2"),
    ]);
}

#[test]
fn replies_become_values() {
    check(&[
        ("return redis.call('echo','a','b')", "*2 $1 a $1 b"),
        ("return redis.call('set','a','b')", "+OK"),
        ("return redis.call('set','a','b').ok", "$2 OK"),
        ("return redis.call('one') + 1", ":2"),
        ("return redis.call('nothing') == false", ":1"),
        ("return redis.call('echo', 1.5, 1e20, 0.1, 42)", "*4 $3 1.5 $5 1e+20 $3 0.1 $2 42"),
        ("redis.setresp(3) return redis.call('map').map.a.double == 1.5", ":1"),
        ("return redis.pcall('wrong').err", "$19 WRONGTYPE Operation"),
    ]);
}

#[test]
fn errors_include_the_script_and_line() {
    let at = |text: &str| format!("-{text} script: SHA, on @user_script:1.");
    for (text, error) in [
        ("error('a',0)", "ERR a"),
        ("error()", "ERR nil"),
        ("error('x')", "ERR user_script:1: x"),
        ("local f=function() error('deep') end f()", "ERR user_script:1: deep"),
        ("error({err='HEY you'})", "HEY you"),
        ("return redis.call('foo')", "ERR Unknown Redis command called from script"),
        ("return redis.call('wrong')", "WRONGTYPE Operation"),
        ("return redis.call()", "ERR Please specify at least one argument for this redis lib call"),
        (
            "return redis.call('get',{})",
            "ERR Lua redis lib command arguments must be strings or integers",
        ),
        ("x=1", "ERR user_script:1: Attempt to modify a readonly table"),
        ("string.x=1", "ERR user_script:1: Attempt to modify a readonly table"),
        (
            "return x",
            "ERR user_script:1: Script attempted to access nonexistent global variable 'x'",
        ),
        ("coroutine.yield(1)", "ERR attempt to yield across metamethod/C-call boundary"),
        ("redis.log(1)", "ERR redis.log() requires two arguments or more."),
        ("redis.setresp(4)", "ERR RESP version must be 2 or 3."),
        ("return redis.sha1hex()", "ERR wrong number of arguments"),
        ("redis.acl_check_cmd('x')", "ERR Invalid command passed to redis.acl_check_cmd()"),
    ] {
        assert_eq!(run(text), at(error), "{text}");
    }
}

#[test]
fn errors_are_caught() {
    check(&[
        ("return pcall(redis.call,'foo')", "$-1"),
        (
            "local a,b=pcall(redis.call,'foo') return b",
            "$44 ERR Unknown Redis command called from script",
        ),
        ("local a,b=pcall(error,{err='x',z=1}) return b", "$1 x"),
        ("return loadstring([[local a,b=pcall(error,{err='x'}) return b]])()", "$1 x"),
        ("local a,b=pcall(error,{z=1}) return type(b)", "$5 table"),
        (
            "local a,b=xpcall(function() redis.call('foo') end, function(e) return type(e) end) \
             return b",
            "$5 table",
        ),
        ("return redis.error_reply('a')", "-ERR a"),
        ("return redis.error_reply('-A b')", "-A b"),
        ("return redis.error_reply('A b')", "-A b"),
        ("return redis.status_reply('a')", "+a"),
        ("return redis.status_reply()", "-ERR wrong number or type of arguments"),
        ("return redis.sha1hex('a')", "$40 86f7e437faa5a7fce15d1ddcb9eaeaea377667b8"),
        (
            "math.randomseed(3) \
             return {tostring(math.random()):sub(1,10),math.random(1000),math.random(5,9)}",
            "*3 $10 0.78323496 :864 :6",
        ),
    ]);
}

#[test]
fn a_table_nests_as_deep_as_in_redis() {
    let text = run("local a={1} for i=1,10000 do a={a} end return a");
    assert_eq!(text.matches("*1").count(), 7995);
    assert!(text.ends_with("*1 -ERR reached lua stack limit"));
}

#[test]
fn a_script_pauses_and_resumes() {
    let mut engine = Engine::new("7.0.15").unwrap();
    let counts = "local n=0 for i=1,3e6 do n=n+1 end return n";
    let inside = "local f=coroutine.wrap(function() local n=0 for i=1,3e6 do n=n+1 end \
                  coroutine.yield(n) return n+1 end) return {f(), f()}";
    let caught = "local _, n = pcall(function() local n=0 for i=1,3e6 do n=n+1 end return n end) \
                  return n";
    for (text, reply) in
        [(counts, ":3000000"), (inside, "*2 :3000000 :3000001"), (caught, ":3000000")]
    {
        let script = engine.compile(text.as_bytes()).unwrap();
        let (mut host, mut buffer) = (Echo::default(), Vec::new());
        let mut reply_to = Reply::new(&mut buffer, Protocol::Resp2);
        let call = Call { name: "x", keys: &[], args: &[] };
        let mut outcome = engine.start(&script, call, &mut host, &mut reply_to);
        let mut pauses = 0;
        while outcome == Outcome::Paused {
            pauses += 1;
            outcome = engine.resume("x", &mut host, &mut reply_to);
        }
        let given = String::from_utf8(buffer).unwrap().replace("\r\n", " ");
        assert_eq!(given.trim_end(), reply);
        assert!((10..20).contains(&pauses), "{text}: {pauses}");
    }
}

#[test]
fn a_killed_script_ends_whatever_it_catches() {
    let mut engine = Engine::new("7.0.15").unwrap();
    for text in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "local f=coroutine.wrap(function() while true do end end) while true do pcall(f) end",
        "while true do pcall(redis.call, 'wrong') end",
    ] {
        let script = engine.compile(text.as_bytes()).unwrap();
        let (mut host, mut buffer) = (Echo::default(), Vec::new());
        let mut reply = Reply::new(&mut buffer, Protocol::Resp2);
        let call = Call { name: "x", keys: &[], args: &[] };
        assert_eq!(engine.start(&script, call, &mut host, &mut reply), Outcome::Paused);
        assert_eq!(engine.resume("x", &mut host, &mut reply), Outcome::Paused);
        engine.kill();
        assert_ne!(engine.resume("x", &mut host, &mut reply), Outcome::Paused, "{text}");
        let text = String::from_utf8(buffer).unwrap();
        assert!(text.starts_with("-ERR Script killed by user with SCRIPT KILL..."), "{text}");
        // The next one runs.
        assert_eq!(run_in(&mut engine, "return 1"), ":1");
    }
}

#[test]
fn memory_exhaustion_and_endless_callbacks_are_errors() {
    let mut engine = Engine::new("7.0.15").unwrap();
    let text = run_in(&mut engine, "local t={} while true do t[#t+1]=('x'):rep(1e6)..#t end");
    assert!(text.starts_with("-ERR") && text.contains("not enough memory"), "{text}");
    assert_eq!(run_in(&mut engine, "return 1"), ":1");
    let text = run_in(&mut engine, "table.sort({3,2,1}, function() while true do end end)");
    assert!(text.contains("runs too long inside a function"), "{text}");
    let catches = "table.sort({3,2,1}, function() while true do pcall(function() while true do end \
                   end) end end)";
    assert!(run_in(&mut engine, catches).starts_with("-ERR"));
    assert_eq!(run_in(&mut engine, "return 1"), ":1");
}

#[test]
fn each_call_has_its_own_keys() {
    let mut engine = Engine::new("7.0.15").unwrap();
    run_in(&mut engine, "setmetatable(KEYS, {__index=error}) KEYS[9]=1");
    let script = engine.compile(b"return {KEYS[1] or '-', ARGV[1] or '-'}").unwrap();
    type Words = &'static [&'static [u8]];
    let given: [(Words, Words); 3] = [(&[], &[]), (&[b"k"], &[b"v"]), (&[b"l"], &[])];
    let replies = [
        "*2\r\n$1\r\n-\r\n$1\r\n-\r\n",
        "*2\r\n$1\r\nk\r\n$1\r\nv\r\n",
        "*2\r\n$1\r\nl\r\n$1\r\n-\r\n",
    ];
    for ((keys, args), reply) in given.into_iter().zip(replies) {
        let (mut host, mut buffer) = (Echo::default(), Vec::new());
        let call = Call { name: "x", keys, args };
        engine.start(&script, call, &mut host, &mut Reply::new(&mut buffer, Protocol::Resp2));
        assert_eq!(String::from_utf8(buffer).unwrap(), reply);
    }
}

#[test]
fn fields_set_on_argv_do_not_leak_to_the_next_script() {
    let mut engine = Engine::new("7.0.15").unwrap();
    run_in(&mut engine, "ARGV.y = 'secret' return 1");
    assert_eq!(run_in(&mut engine, "return ARGV.y"), "$-1");
}

#[test]
fn scripts_nest_200000_calls() {
    let nest = |depth: u32| {
        let function = "local function f(n) if n == 0 then return 1 end return f(n - 1) end";
        run(&format!("{function} return f({depth})"))
    };
    assert_eq!(nest(199_900), ":1");
    assert!(nest(200_100).contains("stack overflow"));
}
