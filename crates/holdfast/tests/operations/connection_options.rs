//! Every tool takes the same connection options, and REDISCLI_AUTH.

use crate::support::cluster::Up;
use std::process::{Command, Stdio};
use testkit::client::Client;
use testkit::{Outcome, Process, TestDir, holdfast, ports};

const PASSWORD: &str = "s3:cr@t";
const URI: &str = "redis://default:s3%3Acr%40t@127.0.0.1:PORT";
/// Options, the value of REDISCLI_AUTH, and standard input.
const WAYS: [(&[&str], Option<&str>, &str); 6] = [
    (&["-a", PASSWORD], None, ""),
    (&["--user", "default", "--pass", PASSWORD, "--no-auth-warning"], None, ""),
    (&["-u", URI], None, ""),
    (&["--askpass"], Some("wrong"), PASSWORD),
    (&[], Some(PASSWORD), ""),
    (&["-a", PASSWORD], Some("wrong"), ""),
];
/// A subcommand, and the arguments that follow the connection options.
const TOOLS: [(&str, &str); 5] = [
    ("cli", "-e -p PORT DBSIZE"),
    ("bench", "-p PORT --cluster -q -c 3 -n 10 -t set"),
    ("cluster", "check 127.0.0.1:PORT"),
    ("check", "127.0.0.1:PORT --duration 1 --timeout-ms 60000"),
    ("example", "127.0.0.1:PORT --count 1 --no-sleep"),
];

fn command(
    (tool, arguments): (&str, &str),
    (options, variable, input): (&[&str], Option<&str>, &str),
    (dir, port): (&TestDir, u16),
) -> Command {
    let words = options.iter().copied().chain(arguments.split(' '));
    let mut command = Command::new(holdfast());
    command.arg(tool).args(words.map(|word| word.replace("PORT", &port.to_string())));
    command.env_remove("REDISCLI_AUTH").envs(variable.map(|value| ("REDISCLI_AUTH", value)));
    std::fs::write(dir.path("input"), input).expect("a file");
    command.stdin(std::fs::File::open(dir.path("input")).expect("the file"));
    command.current_dir(dir.data());
    command
}

#[test]
fn every_tool_authenticates_to_a_cluster_in_every_way() {
    let options = ["--node-timeout", "15000", "--requirepass", PASSWORD];
    let up = Up::with(&options);
    let at = (&TestDir::new(), up.port);
    for way in WAYS {
        for tool in TOOLS {
            let output = Outcome::of(&mut command(tool, way, at));
            assert!(output.code == Some(0), "{tool:?} {way:?}: {}", output.text());
        }
        let port = ports::reserve();
        let arguments = format!("--cluster 127.0.0.1:PORT --port {port}");
        let proxy = Process::spawn(command(("proxy", &arguments), way, at).stdout(Stdio::null()));
        let mut proxy = proxy.expect("it starts");
        proxy.wait_until_listening(port).expect("the proxy listens");
        let mut client = Client::connect(port);
        assert_eq!(client.call(&["AUTH", PASSWORD]), "+OK", "{way:?}");
        assert_eq!(client.line("SET proxied 1"), "+OK", "{way:?}");
    }
    for tool in &TOOLS {
        for (options, code) in [(&[][..], "NOAUTH"), (&["-a", "wrong"], "WRONGPASS")] {
            let output = Outcome::of(&mut command(*tool, (options, None, ""), at));
            let text = output.text();
            assert!(output.code != Some(0) && text.contains(code), "{tool:?}: {text}");
        }
    }
}

#[test]
fn local_does_not_clean_up_while_servers_reject_its_password() {
    let (dir, port) = (TestDir::new(), ports::reserve());
    let configure = |options: &str| {
        let text = format!("PORT={}\nNODES=1\nADDITIONAL_OPTIONS='{options}'\n", port - 1);
        std::fs::write(dir.file("config.sh"), text).expect("a file");
    };
    let local = |subcommand, options| {
        Outcome::of(&mut command(("local", subcommand), (options, None, ""), (&dir, port)))
    };
    configure("");
    let started = local("start", &["-a", "secret"]);
    let refused = ["stop", "restart"].map(|subcommand| local(subcommand, &["-a", "wrong"]));
    let cleaned = local("clean", &[]);
    let kept = dir.file_names();
    let stopped = local("stop", &["-a", "secret"]);
    started.assert_code(0);
    for output in &refused {
        assert!(output.code != Some(0) && output.text().contains("WRONGPASS"), "{output:?}");
        assert!(!output.text().contains("Starting"), "{output:?}");
    }
    assert!(cleaned.text().contains("still run"), "{}", cleaned.text());
    assert!(kept.contains(&format!("nodes-{port}.conf")), "{kept:?}");
    assert!(stopped.code == Some(0) && local("clean", &[]).code == Some(0));
}
