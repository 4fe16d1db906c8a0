//! The password changes at run time. Replication, restarts and failovers work with the new one.

use crate::harness::{
    NEW_PASSWORD, PASSWORD, SERVER_USERS, Security, Setup, Topology, connect, is_lossless,
    test_each_topology,
};

fn rotate_password(topology: Topology) {
    let mut setup = Setup::start(topology);
    let security = Security::selected();
    match security {
        Security::Password if is_lossless() => {
            run_on_servers(&setup, &format!("ACL SETUSER default >{NEW_PASSWORD}"));
            run_on_servers(&setup, &format!("CONFIG SET masterauth {NEW_PASSWORD}"));
            update_sentinels(&setup);
            run_on_servers(&setup, &format!("CONFIG SET requirepass {NEW_PASSWORD}"));
        }
        Security::Password => {
            let set = format!("CONFIG SET masterauth {NEW_PASSWORD} requirepass {NEW_PASSWORD}");
            run_on_servers(&setup, &set);
            update_sentinels(&setup);
        }
        Security::TlsAndUsers => {
            change_every_user(&setup, &format!(">{NEW_PASSWORD}"));
            run_on_servers(&setup, &format!("CONFIG SET masterauth {NEW_PASSWORD}"));
            update_sentinels(&setup);
            change_every_user(&setup, &format!("<{PASSWORD}"));
        }
    }
    // Connections that authenticated with the old password would hide a mistake.
    for (_, node) in setup.running() {
        node.run("CLIENT KILL TYPE replica");
        node.run("CLIENT KILL TYPE normal");
    }
    let replica = setup.settle()[0].replicas[0];
    setup.servers[replica].restart();
    setup.settle();
    match topology {
        Topology::Standalone => {}
        Topology::Sentinel => drop(setup.sentinel_failover()),
        Topology::Cluster => setup.cluster_failover(replica),
    }
    setup.verify();
    for (_, node) in setup.running() {
        let reply = connect(node.port).and_then(|mut c| c.show(&security.auth("app", PASSWORD)));
        assert!(reply.expect("a reply").starts_with("-WRONGPASS"), "port {}", node.port);
    }
}

/// Runs a command on every server, and saves the configuration.
fn run_on_servers(setup: &Setup, command: &str) {
    for (_, node) in setup.running() {
        node.run(command);
        node.run("CONFIG REWRITE");
    }
}

fn change_every_user(setup: &Setup, rule: &str) {
    for (user, _) in SERVER_USERS {
        run_on_servers(setup, &format!("ACL SETUSER {user} {rule}"));
    }
}

fn update_sentinels(setup: &Setup) {
    for sentinel in &setup.sentinels {
        sentinel.run(&format!("SENTINEL SET db auth-pass {NEW_PASSWORD}"));
    }
}

test_each_topology!(rotate_password);
