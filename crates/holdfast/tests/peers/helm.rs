//! The Helm chart lints and renders, and the image accepts the official images' arguments.
//! `packaging/helm/tests` runs both on Kubernetes.

use std::fs;
use std::process::Command;
use testkit::client::Client;
use testkit::{Outcome, Program, Server, ServerOptions, TestDir, holdfast, peers, tree};

/// Turns on every template.
const EVERYTHING: &str = "shards=3,tls.secret=certs,auth.users.app=~app:* +@read,\
    auth.previousPassword=old,dashboard.enabled=true,metrics.serviceMonitor=true,\
    metrics.alertRules=true,persistence.storageClass=fast,backup.location=s3://b,\
    backup.existingSecret=s3";

fn helm(words: &[&str], values: &str) -> Outcome {
    let mut helm =
        Command::new(peers::conda_program("kubernetes-helm", "4.2.0", "helm").expect("Helm"));
    helm.args(words).arg(tree::root().join("packaging/helm/holdfast"));
    Outcome::of(helm.args(["--kube-version", "1.34.0", "--set", values]))
}

fn render(values: &str) -> String {
    helm(&["template", "shop"], values).assert_code(0).stdout
}

#[test]
fn the_chart_lints() {
    for values in ["shards=1", "persistence.enabled=false,auth.existingSecret=mine", EVERYTHING] {
        helm(&["lint", "--strict"], values).assert_code(0);
    }
    let version = format!("appVersion: {}\n", env!("CARGO_PKG_VERSION"));
    let chart = fs::read_to_string(tree::root().join("packaging/helm/holdfast/Chart.yaml"));
    assert!(chart.expect("Chart.yaml").contains(&version));
}

#[test]
fn the_values_decide_the_pods_and_the_optional_objects() {
    let (plain, all) = (render("replicas=1"), render(EVERYTHING));
    assert!(plain.contains("  replicas: 3\n") && all.contains("  replicas: 9\n"));
    // Without a StatefulSet to look up, nothing shows that an upgrade keeps all pods.
    assert!(plain.contains("helm.sh/hook: pre-upgrade,pre-rollback\n"));
    for text in [
        "kind: ServiceMonitor",
        "alert: HoldfastDown",
        "-dashboard",
        "user-app",
        "tls-port",
        "--follow",
    ] {
        assert!(all.contains(text) && !plain.contains(text), "{text}");
    }
    for (values, name) in [
        ("shards=0", "shards"),
        ("replica=1", "replica"),
        ("resources.limits.memory=1GB", "memory"),
    ] {
        let refused = helm(&["template", "shop"], values).assert_code(1).stderr;
        assert!(refused.contains("schema") && refused.contains(name), "{refused}");
    }
}

#[test]
fn the_server_accepts_the_configuration_and_maxmemory_follows_the_limit() {
    for (limit, maxmemory) in
        [("1Gi", 751_619_276), ("1.5G", 1_050_000_000), ("2000000000", 1_400_000_000)]
    {
        let text = render(&format!("resources.limits.memory={limit},config=timeout 7"));
        let lines = text.lines().skip_while(|line| !line.contains("holdfast.conf: |")).skip(1);
        let is_portable = |line: &&str| {
            !["dir ", "-port ", "-peers ", "-name "].iter().any(|name| line.contains(name))
        };
        let lines = lines.take_while(|line| line.starts_with("    ")).filter(is_portable);
        let server = ServerOptions::new(Program::Holdfast)
            .config(&lines.collect::<Vec<_>>().join("\n"))
            .start();
        assert_eq!(server.client().number("maxmemory"), maxmemory);
        assert_eq!(server.client().line("CONFIG GET timeout"), "[timeout 7]");
    }
}

#[test]
fn the_entry_point_accepts_the_arguments_of_the_official_images() {
    let prefix = TestDir::new();
    Outcome::of(Command::new(holdfast()).args(["install", "--prefix"]).arg(prefix.data()))
        .assert_code(0);
    for (words, is_protected) in [
        ("--port PORT", "no"),
        ("redis-server --port PORT", "no"),
        ("valkey-server --port PORT --protected-mode yes", "yes"),
        ("my.conf --port PORT", "yes"),
        ("server --port PORT", "yes"),
        ("holdfast server --port PORT", "yes"),
    ] {
        let server = Server::run(TestDir::new(), |dir, port| {
            fs::write(dir.file("my.conf"), "").expect("a file");
            let mut command =
                Command::new(tree::root().join("packaging/docker/docker-entrypoint.sh"));
            command.args(words.replace("PORT", &port.to_string()).split(' '));
            command
                .args(["--bind", "127.0.0.1"])
                .env("PATH", prefix.file("bin"))
                .current_dir(dir.data());
            command
        });
        let reply = Client::connect(server.port).line("CONFIG GET protected-mode");
        assert_eq!(reply, format!("[protected-mode {is_protected}]"), "{words}");
    }
}
