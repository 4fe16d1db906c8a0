//! The Helm chart lints and renders, and the image accepts the official images' arguments.
//! `packaging/helm/tests` runs both on Kubernetes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::client::Client;
use testkit::{Outcome, Program, Server, ServerOptions, TestDir};
use testkit::{holdfast, holdfast_command, peers, tree};

/// Turns on every template.
const EVERYTHING: &str = "shards=3,tls.secret=certs,auth.users.app=~app:* +@read,\
    auth.previousPassword=old,dashboard.enabled=true,metrics.serviceMonitor=true,\
    metrics.alertRules=true,persistence.storageClass=fast,backup.location=s3://b,\
    backup.recipients[0]=age1x,backup.rehearsal.schedule=@daily,backup.rehearsal.existingSecret=k,\
    backup.existingSecret=s3,commonLabels.team=shop,podLabels.tier=data,serviceAccount.create=true,\
    extraEnvVars[0].name=EXTRA,extraVolumes[0].name=extra,extraVolumeMounts[0].mountPath=/extra,\
    sidecars[0].name=sidecar,initContainers[0].name=setup,\
    service.type=LoadBalancer,service.loadBalancerSourceRanges[0]=10.1.0.0/16,\
    tools.resources.limits.cpu=7,image.registry=example.com,image.digest=sha256:12";

fn chart() -> PathBuf {
    tree::root().join("packaging/helm/holdfast")
}

fn helm(words: &[&str], values: &str) -> Outcome {
    helm_on(&chart(), words, values)
}

fn helm_on(chart: &Path, words: &[&str], values: &str) -> Outcome {
    let mut helm =
        Command::new(peers::conda_program("kubernetes-helm", "4.2.0", "helm").expect("Helm"));
    helm.args(words).arg(chart);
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
    let chart = fs::read_to_string(chart().join("Chart.yaml"));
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
        "--check-config",
        "key: previous-password",
        "kind: ServiceAccount",
        r#""team":"shop","tier":"data""#,
        "EXTRA",
        "/extra",
        "sidecar",
        "initContainers",
        "10.1.0.0/16",
        r#""cpu":7"#,
        "example.com/holdfast@sha256:12",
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
fn pods_need_several_nodes_and_only_clients_inside_the_cluster_are_sent_to_the_service() {
    let address = "proxy-maintenance-address shop-holdfast.default.svc.cluster.local:6379";
    for (values, text, is_present) in [
        ("shards=1", "minDomains: 3", true),
        ("shards=3", "minDomains: 2", true),
        ("spread.minDomains=1", "minDomains: 1", true),
        ("spread.nodes=ScheduleAnyway", "minDomains", false),
        ("shards=1", address, true),
        ("service.type=LoadBalancer", "proxy-maintenance-address", false),
        ("readService.type=NodePort", "proxy-maintenance-address", false),
        ("service.type=null,backup.location=null,metrics.labels=null", address, true),
        ("tls.secret=certs", "proxy-maintenance-address", false),
        ("readService.enabled=false", "proxy-read-port", false),
    ] {
        assert_eq!(render(values).contains(text), is_present, "{values}: {text}");
    }
    let refused = helm(&["template", "shop"], "backup.location=/backups").assert_code(1).stderr;
    assert!(refused.contains("needs backup.volume"), "{refused}");
}

#[test]
fn the_writes_that_wait_for_the_backup_location_outlast_the_pod() {
    let mount = "{name: tmp, persistentVolumeClaim: {claimName: shop-holdfast-backup-spool}}";
    for (values, claims) in [
        ("dashboard.enabled=true,backup.rehearsal.schedule=@daily", 1),
        ("backup.spoolSize=null", 1),
        ("backup.spoolSize=", 0),
        ("persistence.enabled=false", 0),
    ] {
        let text = render(&format!("backup.location=s3://b,{values}"));
        assert!(text.contains("{name: tmp, mountPath: /var/tmp}"), "{values}");
        for part in [mount, "kind: PersistentVolumeClaim"] {
            assert_eq!(text.matches(part).count(), claims, "{values}: {part}");
        }
    }
}

#[test]
fn openshift_assigns_the_ids() {
    let words = ["template", "shop", "--api-versions", "security.openshift.io/v1"];
    let text = helm(&words, EVERYTHING).assert_code(0).stdout;
    assert!(text.contains("runAsNonRoot") && !text.contains(":999"), "{text}");
    assert!(render("shards=1").contains(r#""runAsUser":999"#));
}

#[test]
fn the_checksum_of_a_password_is_stable_and_salted() {
    let checksum = |(release, password)| {
        let values = format!("auth.password={password}");
        let text = helm(&["template", release], &values).assert_code(0).stdout;
        text.lines().find(|line| line.contains("checksum/")).expect("an annotation").to_owned()
    };
    let [first, again, changed, other] =
        [("shop", "a"), ("shop", "a"), ("shop", "b"), ("blog", "a")].map(checksum);
    assert!(first == again && first != changed && first != other, "{first}");
}

#[test]
fn two_aliases_of_the_chart_have_different_objects() {
    let parent = TestDir::new();
    let dependency = |alias| {
        format!("{{name: holdfast, version: '*', alias: {alias}, condition: {alias}.enabled}}")
    };
    let dependencies = ["cache", "jobs"].map(dependency).join(", ");
    let text =
        format!("{{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [{dependencies}]}}");
    fs::write(parent.file("Chart.yaml"), text).expect("a file");
    fs::create_dir(parent.file("charts")).expect("a directory");
    symlink(chart(), parent.file("charts/holdfast")).expect("a link");
    for has_jobs in [true, false] {
        let values = format!("cache.enabled=true,jobs.enabled={has_jobs}");
        let text = helm_on(&parent.file(""), &["template", "shop"], &values).assert_code(0).stdout;
        assert!(
            text.contains("serviceName: shop-cache-servers") && !text.contains("shop-holdfast")
        );
        assert_eq!(text.contains("serviceName: shop-jobs-servers"), has_jobs);
        assert_eq!(text.contains(r#""app.kubernetes.io/name":"jobs""#), has_jobs);
    }
}

#[test]
fn the_check_of_an_upgrade_finds_wrong_directives_and_starts_nothing() {
    let dir = TestDir::new();
    let check = |line: &str| {
        let words = Vec::from_iter(["server", "--check-config"].into_iter().chain(line.split(' ')));
        Outcome::of(holdfast_command(&words).current_dir(dir.data()))
    };
    check("--appendonly yes --user app on >$(USER_0) +@read").assert_code(0);
    assert_eq!(fs::read_dir(dir.data()).expect("a directory").count(), 0);
    for (line, cause) in [
        ("--maxmemory-polcy noeviction", "maxmemory-polcy"),
        ("--user app on +@reed", "+@reed"),
        ("--deployment-name shop", "must be set together"),
    ] {
        assert!(check(line).assert_code(1).stderr.contains(cause), "{line}");
    }
}

#[test]
fn the_server_accepts_the_configuration_and_maxmemory_follows_the_limit() {
    for (limit, maxmemory) in
        [("1Gi", 751_619_276), ("1.5G", 1_050_000_000), ("2000000000", 1_400_000_000)]
    {
        let text = render(&format!("resources.limits.memory={limit},config=timeout 7"));
        let lines = text.lines().skip_while(|line| !line.contains("holdfast/config: |")).skip(1);
        let is_portable = |line: &&str| {
            !["dir ", "-port ", "-peers ", "-name "].iter().any(|name| line.contains(name))
        };
        let lines = lines.take_while(|line| line.starts_with(&" ".repeat(10))).filter(is_portable);
        let server = ServerOptions::new(Program::Holdfast)
            .config(&lines.collect::<Vec<_>>().join("\n"))
            .start();
        assert_eq!(server.client().number("maxmemory"), maxmemory);
        assert_eq!(server.client().line("CONFIG GET timeout"), "[timeout 7]");
    }
}

#[test]
fn no_limit_leaves_maxmemory_to_the_server_and_every_pod_waits_while_it_is_needed() {
    assert!(!render("resources.limits=null").contains("maxmemory "));
    assert!(render("persistence.enabled=false").contains("appendonly no"));
    for values in ["shards=1", "shards=3", "persistence.enabled=false"] {
        assert!(render(values).contains("shutdown-on-sigterm \"safe failover\""), "{values}");
    }
}

#[test]
fn the_user_of_the_applications_cannot_change_the_servers() {
    let text = render("shards=1");
    let users = text.lines().map(str::trim).filter(|line| line.starts_with("--user, "));
    let words = Vec::from_iter(users.flat_map(|line| line.trim_end_matches(',').split(", ")));
    let server = Server::with(&Vec::from_iter(words.iter().map(|word| word.trim_matches('"'))));
    let mut admin = Client::connect(server.port);
    admin.ok("AUTH holdfast-admin $(PEER_PASSWORD)");
    // ACL DRYRUN does not know SENTINEL, which Sentinel clients send to a replica set.
    assert!(admin.line("ACL GETUSER default").contains("+sentinel -sentinel|failover"));
    let mut is_allowed = |line: &str| admin.line(&format!("ACL DRYRUN default {line}")) == "+OK";
    for line in [
        "LOSSLESS TAKEOVER",
        "DEPLOYMENT SETTINGS DROP ALL",
        "DEPLOYMENT ORDER 1 a",
        "REPLCONF WITNESS",
        "CONFIG SET appendonly no",
        "ACL SETUSER default +@all",
        "SHUTDOWN",
    ] {
        assert!(!is_allowed(line), "{line}");
    }
    for line in [
        "FLUSHDB",
        "INFO",
        "ROLE",
        "CLIENT LIST",
        "CONFIG GET maxmemory",
        "CLUSTER SLOTS",
        "DEPLOYMENT ROUTE",
        "DEPLOYMENT REPLIES OPEN a",
    ] {
        assert!(is_allowed(line), "{line}");
    }
}

#[test]
fn the_entry_point_accepts_the_arguments_of_the_official_images() {
    let prefix = TestDir::new();
    Outcome::of(Command::new(holdfast()).args(["install", "--prefix"]).arg(prefix.data()))
        .assert_code(0);
    // As packaging/image arranges them.
    fs::create_dir(prefix.file("libexec")).expect("a directory");
    for name in ["redis-server", "valkey-server"] {
        let program = prefix.file("bin").join(name);
        symlink("../bin/holdfast", prefix.file("libexec").join(name)).expect("a link");
        fs::remove_file(&program).expect("a link");
        symlink(tree::root().join("packaging/docker/redis-server"), program).expect("a link");
    }
    for (words, is_protected) in [
        ("--port PORT", "no"),
        ("redis-server --port PORT", "no"),
        ("valkey-server --port PORT --protected-mode yes", "yes"),
        ("my.conf --port PORT", "no"),
        ("protected.conf --port PORT", "yes"),
        ("/bin/sh start.sh --port PORT", "no"),
        ("server --port PORT", "yes"),
        ("holdfast server --port PORT", "yes"),
    ] {
        let server = Server::run(TestDir::new(), |dir, port| {
            for (name, text) in [
                ("my.conf", ""),
                ("protected.conf", "protected-mode yes"),
                ("start.sh", r#"exec redis-server "$@""#),
            ] {
                fs::write(dir.file(name), text).expect("a file");
            }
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
