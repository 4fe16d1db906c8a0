//! Tests of the endpoints, with a stand-in for the state machine.

use super::*;
use machine::ProcessMetrics;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc;

/// Starts a server at which every client appears to come from `peer`.
fn start(exporter: &Exporter, peer: &str) -> (Server, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let routes = exporter.routes().layer(Extension(Peer(peer.parse().unwrap())));
    (crate::serve("test", vec![listener], routes).unwrap(), address)
}

fn fetch(address: SocketAddr, path: &str) -> (u16, String) {
    let (mut stream, mut text) = (TcpStream::connect(address).unwrap(), String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
    stream.read_to_string(&mut text).unwrap();
    (text[9..12].parse().unwrap(), text.split_once("\r\n\r\n").unwrap().1.into())
}

fn samples(fields: &str) -> Vec<String> {
    let status = Status { fields: fields.into(), ..Status::default() };
    let text = translate::metrics(Program::Server, Some(&status)).encode();
    text.lines().filter(|line| !line.starts_with('#')).map(String::from).collect()
}

#[test]
fn protected_mode_hides_metrics_from_remote_clients_but_answers_their_probes() {
    let status = Status { local_only: true, ..Status::default() };
    let exporter = Exporter::new(Program::Server, move |_, answer| {
        answer(&status, &ProcessMetrics::default())
    });
    for (peer, code) in [("192.0.2.1:1", 403), ("127.0.0.1:1", 200), ("[::ffff:127.0.0.1]:1", 200)]
    {
        let (_server, address) = start(&exporter, peer);
        let codes = ["/metrics", "/healthz", "/readyz"].map(|path| fetch(address, path).0);
        assert_eq!(codes, [code, 200, 200], "{peer}");
    }
}

#[test]
fn a_server_for_private_addresses_hides_its_metrics_from_public_ones() {
    let status = Status { private_only: true, ..Status::default() };
    let exporter = Exporter::new(Program::Server, move |_, answer| {
        answer(&status, &ProcessMetrics::default())
    });
    for (peer, code) in [("192.0.2.1:1", 403), ("10.0.0.1:1", 200)] {
        let (_server, address) = start(&exporter, peer);
        assert_eq!(fetch(address, "/metrics").0, code, "{peer}");
    }
}

#[test]
fn a_stalled_event_loop_is_reported_and_gets_one_request_from_each_endpoint() {
    let (sender, requests) = mpsc::channel();
    let request = Box::new(move |_, answer: Answer| sender.send(answer).unwrap());
    let timeouts = Timeouts { answer: Duration::from_millis(10), stall: Duration::ZERO };
    let source = Arc::new(Source::new(request, timeouts));
    let (_server, address) = start(&Exporter { program: Program::Server, source }, "127.0.0.1:1");
    assert_eq!(fetch(address, "/healthz").0, 200);
    for _ in 0..3 {
        assert!(fetch(address, "/metrics").1.ends_with("\nredis_up 0\n"));
        assert_eq!(fetch(address, "/readyz"), (503, "event loop not responding\n".into()));
        assert_eq!(fetch(address, "/healthz"), (503, "event loop stalled\n".into()));
    }
    let answer = |answer: Answer| answer(&Status::default(), &ProcessMetrics::default());
    assert_eq!(requests.try_iter().map(answer).count(), 3);
    assert_eq!(fetch(address, "/healthz").0, 200);
    assert_eq!(fetch(address, "/readyz").0, 503, "an answer from before the request is stale");
}

#[test]
fn text_from_clients_is_escaped_or_withheld() {
    let samples = samples(
        "errorstat_ERR:count=1\nerrorstat_user:1:count=2\nerrorstat_secret:count=3\n\
         master_host:a\"b\\\nmaster_port:1\nmaster_link_status:down\nconfig_file:/secret\n",
    );
    for expected in [
        r#"redis_errors_total{err="ERR"} 1"#,
        r#"redis_errors_total{err="other"} 5"#,
        r#"redis_master_link_up{master_host="a\"b\\",master_port="1"} 0"#,
    ] {
        assert!(samples.iter().any(|line| line == expected), "{expected}: {samples:#?}");
    }
    assert!(!samples.concat().contains("secret"));
}

#[test]
fn histograms_and_databases_have_no_gaps() {
    let samples = samples(
        "cmdstat_get:calls=6,usec=90\nhistogram_usec_get:2=1,16=5,4194304=6\n\
         db1:keys=4,expires=2,avg_ttl=1500\ndatabases:2\n",
    );
    for expected in [
        r#"redis_commands_latencies_usec_bucket{cmd="get",le="1"} 0"#,
        r#"redis_commands_latencies_usec_bucket{cmd="get",le="8"} 1"#,
        r#"redis_commands_latencies_usec_bucket{cmd="get",le="1024"} 5"#,
        r#"redis_commands_latencies_usec_bucket{cmd="get",le="+Inf"} 6"#,
        r#"redis_commands_latencies_usec_sum{cmd="get"} 90.0"#,
        r#"redis_db_keys{db="db0"} 0"#,
        r#"redis_db_keys{db="db1"} 4"#,
        r#"redis_db_avg_ttl_seconds{db="db1"} 1.5"#,
    ] {
        assert!(samples.iter().any(|line| line == expected), "{expected}: {samples:#?}");
    }
}

#[test]
fn each_witness_has_a_sample() {
    let samples = samples(
        "lossless:degraded\nlossless_witnesses:2\nlossless_witness0:ip=a,port=1,state=ok\n\
         lossless_witness1:ip=b,port=2,state=replaced\nlossless_wait_ms:1500\n",
    );
    for expected in [
        r#"holdfast_lossless_info{state="degraded"} 1"#,
        "holdfast_lossless_witnesses 2",
        r#"holdfast_lossless_witness_up{witness_ip="a",witness_port="1"} 1"#,
        r#"holdfast_lossless_witness_up{witness_ip="b",witness_port="2"} 0"#,
        "holdfast_lossless_wait_seconds 1.5",
    ] {
        assert!(samples.iter().any(|line| line == expected), "{expected}: {samples:#?}");
    }
}
