//! `INFO clientstats` shows who causes the load, and `user-limits` bounds it.

use crate::deployment::{Client, Deployment, line, replies, request, say};
use crate::long_reads::fill;
use machine::Span;

/// A server with the user `batch` and these limits.
fn with_limits(limits: &str) -> Deployment {
    let mut d = Deployment::new(1, 1);
    assert_eq!(d.ask(0, "ACL SETUSER batch on nopass ~* &* +@all"), "OK");
    set_limits(&mut d, limits);
    d
}

fn set_limits(d: &mut Deployment, limits: &str) {
    assert_eq!(d.ask_words(0, &[b"CONFIG", b"SET", b"user-limits", limits.as_bytes()]), "OK");
}

fn log_in(d: &mut Deployment) -> Client {
    d.sent(0, "AUTH batch any")
}

/// Sends a command, and returns the client's latest reply 100 ms later.
fn ask(d: &mut Deployment, client: &Client, command: &str) -> String {
    say(client, command);
    d.world.run_for(Span::millis(100));
    replies(client).pop().unwrap()
}

/// The line of `INFO clientstats` with this beginning.
fn account(d: &mut Deployment, owner: &str) -> Option<String> {
    let info = d.ask(0, "INFO clientstats");
    info.lines().find_map(|line| Some(line.split_once(':')?.1.strip_prefix(owner)?.to_string()))
}

#[test]
fn work_stays_with_the_user_and_name_that_have_caused_it() {
    let mut d = with_limits("");
    let [client, other] = [(); 2].map(|()| log_in(&mut d));
    for (client, command) in [(&client, "CLIENT SETNAME a,b=c"), (&other, "HELLO 2 SETNAME a,b=c")]
    {
        ask(&mut d, client, command);
    }
    assert_eq!(d.ask(0, "CONFIG RESETSTAT"), "OK");
    ask(&mut d, &client, "INCR n");
    ask(&mut d, &other, "INCR n");
    ask(&mut d, &client, "CLIENT SETNAME next");
    ask(&mut d, &client, "INCR n");
    let first = account(&mut d, "user=batch,name=a%2Cb%3Dc,").unwrap();
    assert!(first.starts_with("connections=1,calls=2,usec="), "{first}");
    assert!(first.ends_with(",net_input_bytes=81,net_output_bytes=8"), "{first}");
    ask(&mut d, &client, "QUIT");
    assert!(
        account(&mut d, "user=batch,name=next,").unwrap().starts_with("connections=0,calls=3,")
    );
    assert!(!d.ask(0, "INFO").contains("clientstat"));
}

#[test]
fn the_number_of_accounts_is_bounded() {
    let mut d = with_limits("");
    let clients =
        Vec::from_iter((0..300).map(|n| d.send(0, line(&format!("CLIENT SETNAME n{n}")))));
    d.world.run_for(Span::secs(1));
    assert_eq!(d.ask(0, "INFO clientstats").matches("\nclientstat").count(), 257);
    assert!(account(&mut d, "user=default,name=other names,").is_some());
    for client in &clients {
        say(client, "QUIT");
    }
    d.world.run_for(Span::secs(1));
    d.sent(0, "CLIENT SETNAME late");
    assert!(account(&mut d, "user=default,name=late,").is_some());
}

#[test]
fn a_user_over_its_request_rate_waits_and_its_connections_share_the_rate() {
    let mut d = with_limits("batch requests-per-second 100");
    let clients = [(); 2].map(|()| log_in(&mut d));
    for client in &clients {
        client.borrow_mut().outgoing.push_back(line("INCR n").repeat(500));
    }
    d.world.run_for(Span::secs(2));
    let counts = clients.each_ref().map(|client| replies(client).len() - 1);
    assert!(counts.iter().all(|count| (95..=115).contains(count)), "{counts:?}");
    assert!((180..=230).contains(&d.count(0, "throttled_requests")));
    d.ask_all(0, &["INCR other"; 50]);
    assert_eq!(d.ask(0, "GET other"), "50");
    set_limits(&mut d, "");
    d.world.run_for(Span::millis(100));
    assert_eq!(d.ask(0, "GET n"), "1000");
}

#[test]
fn a_user_over_its_cpu_time_waits() {
    let mut d = with_limits("batch cpu-percent 1");
    let client = log_in(&mut d);
    client.borrow_mut().outgoing.push_back(line("INCR n").repeat(200_000));
    d.world.run_for(Span::secs(2));
    let stats = account(&mut d, "user=batch,name=,").unwrap();
    let usec = stats.split(',').find_map(|field| field.strip_prefix("usec=")).unwrap();
    assert!((19_000..24_000).contains(&usec.parse().unwrap()), "{stats}");
}

#[test]
fn a_blocked_client_of_a_user_in_debt_is_served() {
    let mut d = with_limits("batch requests-per-second 1");
    let client = log_in(&mut d);
    assert_eq!(ask(&mut d, &client, "BLPOP jobs 0"), "OK");
    assert_eq!(d.ask(0, "LPUSH jobs job"), ":1");
    d.world.run_for(Span::millis(10));
    assert_eq!(replies(&client), ["jobs job"]);
}

#[test]
fn a_connection_beyond_the_limit_is_refused_at_its_login() {
    let mut d = with_limits("batch connections 2");
    let clients = [(); 3].map(|()| log_in(&mut d));
    let refusal = "-ERR max number of clients reached: user-limits allows this user 2";
    assert_eq!(clients.each_ref().map(|client| replies(client)[0].clone()), ["OK", "OK", refusal]);
    assert_eq!(clients[2].borrow().connections, 2, "it was closed, and has connected again");
    assert_eq!(ask(&mut d, &clients[0], "AUTH batch again"), "OK");
    assert_eq!(ask(&mut d, &clients[1], "RESET"), "RESET");
    assert_eq!(ask(&mut d, &clients[2], "AUTH batch any"), "OK");
}

#[test]
fn a_command_over_its_time_gets_an_error_and_changes_nothing() {
    let mut d = with_limits("batch command-ms 1");
    fill(&mut d);
    let client = log_in(&mut d);
    for command in ["LRANGE l 0 -1", "SUNIONSTORE result s", "SORT l ALPHA STORE result"] {
        let reply = ask(&mut d, &client, command);
        assert!(reply.starts_with("-ERR This command would take about 2 ms"), "{reply}");
    }
    assert_eq!(ask(&mut d, &client, "LLEN l"), ":25000");
    let script = "redis.call('set','result',1)while(true)do(function()end)()end";
    let reply = ask(&mut d, &client, &format!("EVAL {script} 0"));
    assert!(reply.starts_with("-ERR Script stopped after the 1 ms that user-limits"), "{reply}");
    assert_eq!(d.ask(0, "EXISTS result"), ":0");
    assert_eq!(d.ask(0, "SUNIONSTORE result s"), ":25000");
}

#[test]
fn a_sentinels_hello_does_not_wait() {
    let mut d = with_limits("batch requests-per-second 1");
    let client = log_in(&mut d);
    assert_eq!(ask(&mut d, &client, "INCR n"), ":1");
    assert_eq!(ask(&mut d, &client, "PUBLISH __sentinel__:hello text"), ":0");
}

#[test]
fn the_script_of_a_client_that_has_left_is_no_connection() {
    let mut d = with_limits("");
    assert_eq!(d.ask(0, "CONFIG SET busy-reply-threshold 20"), "OK");
    let client = log_in(&mut d);
    let endless = request(&[b"EVAL", b"while true do end", b"0"]);
    let parts = [line("MULTI"), endless, line("CLIENT SETNAME late"), line("INCR n"), line("EXEC")];
    client.borrow_mut().outgoing.extend(parts);
    d.world.run_for(Span::millis(200));
    client.borrow_mut().disconnect = true;
    d.world.run_for(Span::millis(20));
    assert_eq!(d.ask(0, "SCRIPT KILL"), "OK");
    d.world.run_for(Span::millis(200));
    assert_eq!(d.ask(0, "GET n"), "1");
    assert!(account(&mut d, "user=batch,name=,").unwrap().starts_with("connections=0,"));
    assert_eq!(account(&mut d, "user=batch,name=late,"), None);
}
