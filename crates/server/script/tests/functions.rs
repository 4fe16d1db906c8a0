//! Loading libraries and calling functions. The expected replies are those of Redis 7.0.

use machine::Level;
use script::{Call, Engine, Function, Host, Outcome, Propagation, library_header};
use wire::reply::{Protocol, Reply};

/// A server whose commands all answer `PONG`.
struct Pong;

impl Host for Pong {
    fn call(&mut self, _: &[&[u8]], reply: &mut Vec<u8>) {
        reply.extend_from_slice(b"+PONG\r\n");
    }

    fn set_protocol(&mut self, _: Protocol) {}

    fn set_propagation(&mut self, _: Propagation) {}

    fn may_run(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }

    fn log(&mut self, _: Level, _: &[u8]) {}
}

fn load(engine: &mut Engine, text: &str) -> Result<Vec<Function>, String> {
    engine.load(format!("\n{text}").as_bytes(), &mut |_, _| {})
}

fn call(engine: &mut Engine, function: &Function, keys: &[&[u8]], args: &[&[u8]]) -> String {
    let mut buffer = Vec::new();
    let mut reply = Reply::new(&mut buffer, Protocol::Resp2);
    let call = Call { name: &function.name, keys, args };
    let mut outcome = engine.start(&function.script, call, &mut Pong, &mut reply);
    while outcome == Outcome::Paused {
        outcome = engine.resume(&function.name, &mut Pong, &mut reply);
    }
    String::from_utf8_lossy(&buffer).replace("\r\n", " ").trim_end().to_owned()
}

fn engine() -> Engine {
    Engine::for_functions("7.0.15").unwrap()
}

#[test]
fn a_first_line_names_the_library() {
    let cases = [
        ("x", "Missing library metadata"),
        ("#!lua name=a", "Invalid library metadata"),
        ("#!lua name=a b\nx", "Invalid metadata value given: b"),
        ("#!lua name=a name=b\n", "Invalid metadata value, name argument was given multiple times"),
        ("#!lua\n", "Library name was not given"),
        ("#! name=a\n", "Engine '' not found"),
        ("#!py name=a\n", "Engine 'py' not found"),
    ];
    for (text, error) in cases {
        assert_eq!(library_header(text.as_bytes()).unwrap_err(), error, "{text}");
    }
    for name in ["a-b", "", "\"a b\""] {
        let text = format!("#!lua name={name}\n");
        assert!(library_header(text.as_bytes()).unwrap_err().starts_with("Library names can only"));
    }
    let title = library_header(b"#!LUA NAME=\"shop_1\"\nreturn").unwrap();
    assert_eq!((title.name.as_str(), title.len), ("shop_1", 19));
}

#[test]
fn library_load_errors_match_redis() {
    let mut engine = engine();
    let nonexistent = "Script attempted to access nonexistent global variable";
    for (text, error) in [
        ("error('x')", format!("user_function:2: {nonexistent} 'error'")),
        ("return math.random()", format!("user_function:2: {nonexistent} 'math'")),
        ("return redis.call('ping')", format!("user_function:2: {nonexistent} 'call'")),
        ("return redis.REPL_ALL", format!("user_function:2: {nonexistent} 'REPL_ALL'")),
        (
            "local x = nil + 1",
            "user_function:2: attempt to perform arithmetic on a nil value".into(),
        ),
        ("a = 1", "user_function:2: Attempt to modify a readonly table".into()),
        ("redis.x = 1", "user_function:2: Attempt to modify a readonly table".into()),
        ("redis.log()", "redis.log() requires two arguments or more.".into()),
    ] {
        let error = format!("Error registering functions: ERR {error}");
        assert_eq!(load(&mut engine, text).unwrap_err(), error, "{text}");
    }
    assert!(load(&mut engine, "x x").unwrap_err().starts_with("Error compiling function: user_"));
    assert_eq!(load(&mut engine, "return 1").unwrap_err(), "No functions registered");
}

#[test]
fn register_function_errors_match_redis() {
    let mut engine = engine();
    for (given, error) in [
        ("()", "wrong number of arguments to redis.register_function"),
        ("('f', f, {})", "wrong number of arguments to redis.register_function"),
        (
            "('f')",
            "calling redis.register_function with a single argument is only applicable to Lua \
                   table (representing named arguments).",
        ),
        ("(nil, f)", "first argument to redis.register_function must be a string"),
        ("('f', 'f')", "second argument to redis.register_function must be a function"),
        (
            "('a b', f)",
            "Library names can only contain letters, numbers, or underscores(_) and must \
                        be at least one character long",
        ),
        ("{[f] = 1}", "named argument key given to redis.register_function is not a string"),
        ("{1, 2}", "unknown argument given to redis.register_function"),
        (
            "{function_name = f}",
            "function_name argument given to redis.register_function must be a string",
        ),
        (
            "{description = f}",
            "description argument given to redis.register_function must be a string",
        ),
        (
            "{callback = 'f'}",
            "callback argument given to redis.register_function must be a function",
        ),
        (
            "{flags = 'f'}",
            "flags argument to redis.register_function must be a table representing function flags",
        ),
        ("{function_name = 'f', callback = f, flags = {f}}", "unknown flag given"),
        ("{function_name = 'f', callback = f, flags = {'writes'}}", "unknown flag given"),
        ("{callback = f}", "redis.register_function must get a function name argument"),
        ("{function_name = 'f'}", "redis.register_function must get a callback argument"),
    ] {
        let text = format!("local f = function() end redis.register_function{given}");
        let error = format!("Error registering functions: ERR {error}");
        assert_eq!(load(&mut engine, &text).unwrap_err(), error, "{text}");
    }
    let twice = "local r = redis.register_function r('f', r) r('F', r)";
    assert!(load(&mut engine, twice).unwrap_err().ends_with("already exists in the library"));
}

#[test]
fn a_function_has_its_description_and_flags() {
    let text = "redis.log(redis.LOG_WARNING, 'loading', redis.REDIS_VERSION)
                redis.register_function{function_name='f', callback=function() end,
                                        description=5, flags={'NO-writes', 'allow-oom'}}";
    let mut said = Vec::new();
    let functions = engine()
        .load(text.as_bytes(), &mut |level, text| {
            said.push(format!("{level:?} {}", String::from_utf8_lossy(text)));
        })
        .unwrap();
    assert_eq!(said, ["Warning loading 7.0.15"]);
    let [function] = &functions[..] else { panic!("{functions:?}") };
    assert_eq!(function.description.as_deref(), Some(&b"5"[..]));
    assert_eq!(function.flags.names().collect::<Vec<_>>(), ["no-writes", "allow-oom"]);
    assert!(function.flags.declared);
}

#[test]
fn functions_run() {
    let mut engine = engine();
    let nowhere = "script: f, on @user_function:2.";
    for (text, reply) in [
        ("function(k, a) return {#k, k[1], a[2], #a} end", "*4 :1 $1 k $1 b :2".to_owned()),
        ("function() return redis.call('ping') end", "+PONG".into()),
        ("function() return {math.floor(2.5), _G.math.floor(3.5)} end", "*2 :2 :3".into()),
        ("function() error('deep') end", format!("-ERR user_function:2: deep {nowhere}")),
        (
            "function() return KEYS end",
            format!(
                "-ERR user_function:2: Script attempted to access nonexistent global variable \
                 'KEYS' {nowhere}"
            ),
        ),
        (
            "function() x = 1 end",
            format!("-ERR user_function:2: Attempt to modify a readonly table {nowhere}"),
        ),
        (
            "function() r('g', r) end",
            format!(
                "-ERR redis.register_function can only be called on FUNCTION LOAD command {nowhere}"
            ),
        ),
        ("function() return redis.register_function == nil end", ":1".into()),
    ] {
        let text = format!("local r = redis.register_function r('f', {text})");
        let functions = load(&mut engine, &text).unwrap();
        assert_eq!(call(&mut engine, &functions[0], &[b"k"], &[b"a", b"b"]), reply, "{text}");
        engine.unload(functions);
    }
}

#[test]
fn functions_of_a_library_share_what_is_local_to_it() {
    let mut engine = engine();
    let text = "local n = 0 local function more() n = n + 1 return n end
                redis.register_function('a', function() return more() end)
                redis.register_function('b', function() return more() end)";
    let (one, other) = (load(&mut engine, text).unwrap(), load(&mut engine, text).unwrap());
    assert_eq!(call(&mut engine, &one[0], &[], &[]), ":1");
    assert_eq!(call(&mut engine, &one[1], &[], &[]), ":2");
    assert_eq!(call(&mut engine, &other[0], &[], &[]), ":1");
}

#[test]
fn a_killed_function_names_function_kill_in_its_error() {
    let mut engine = engine();
    let text = "redis.register_function('f', function() while true do end end)";
    let function = load(&mut engine, text).unwrap().remove(0);
    let mut buffer = Vec::new();
    let mut reply = Reply::new(&mut buffer, Protocol::Resp2);
    let call = Call { name: "f", keys: &[], args: &[] };
    assert_eq!(engine.start(&function.script, call, &mut Pong, &mut reply), Outcome::Paused);
    engine.kill();
    assert_ne!(engine.resume("f", &mut Pong, &mut reply), Outcome::Paused);
    let text = String::from_utf8(buffer).unwrap();
    assert!(text.starts_with("-ERR Script killed by user with FUNCTION KILL..."), "{text}");
    // Libraries load after it.
    assert!(load(&mut engine, "redis.register_function('g', function() end)").is_ok());
}

#[test]
fn loading_an_endless_library_times_out() {
    let mut engine = engine();
    let (mut lines, error) = (0, "Error registering functions: ERR FUNCTION LOAD timeout");
    for text in [
        "while true do end",
        "for i = 1, 1e300 do end",
        "local a = 1 while true do a = a + 1 end",
        "while true do redis.log(redis.LOG_DEBUG, 'on') end",
        "local n = 0 while true do
            n = n + 1 redis.register_function('f' .. n, function() end)
        end",
        "while true do local s = ('x'):rep(1e6) end",
    ] {
        let text = format!("\n{text}");
        let loaded = engine.load(text.as_bytes(), &mut |_, _| lines += 1);
        assert_eq!(loaded.unwrap_err(), error, "{text}");
    }
    // Every line would be written to the log, so their number must be bounded.
    assert!(lines < 100_000, "{lines}");
    assert!(load(&mut engine, "redis.register_function('f', function() end)").is_ok());
}

#[test]
fn large_string_allocations_count_toward_the_time_slice() {
    let mut engine = engine();
    let text = "redis.register_function('f', function()
        for i = 1, 2000 do local s = string.rep('x', 1e6) end
    end)";
    let function = load(&mut engine, text).unwrap().remove(0);
    let mut buffer = Vec::new();
    let mut reply = Reply::new(&mut buffer, Protocol::Resp2);
    let call = Call { name: "f", keys: &[], args: &[] };
    assert_eq!(engine.start(&function.script, call, &mut Pong, &mut reply), Outcome::Paused);
    engine.abandon();
}
