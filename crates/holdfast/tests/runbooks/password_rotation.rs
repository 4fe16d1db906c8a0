//! The password changes at run time. Replication, restarts and failovers work with the new one.

use crate::harness::{
    Deployment, NEW_PASSWORD, PASSWORD, SERVER_USERS, Security, Topology, connect, is_lossless,
    test_each_topology,
};

fn rotate_password(topology: Topology) {
    let mut deployment = Deployment::start(topology);
    let security = Security::selected();
    match security {
        Security::Password if is_lossless() => {
            run_on_servers(&deployment, &format!("ACL SETUSER default >{NEW_PASSWORD}"));
            run_on_servers(&deployment, &format!("CONFIG SET masterauth {NEW_PASSWORD}"));
            update_sentinels(&deployment);
            run_on_servers(&deployment, &format!("CONFIG SET requirepass {NEW_PASSWORD}"));
        }
        Security::Password => {
            let set = format!("CONFIG SET masterauth {NEW_PASSWORD} requirepass {NEW_PASSWORD}");
            run_on_servers(&deployment, &set);
            update_sentinels(&deployment);
        }
        Security::TlsAndUsers => {
            change_every_user(&deployment, &format!(">{NEW_PASSWORD}"));
            run_on_servers(&deployment, &format!("CONFIG SET masterauth {NEW_PASSWORD}"));
            update_sentinels(&deployment);
            change_every_user(&deployment, &format!("<{PASSWORD}"));
        }
    }
    // Connections that authenticated with the old password would hide a mistake.
    for (_, node) in deployment.running() {
        node.run("CLIENT KILL TYPE replica");
        node.run("CLIENT KILL TYPE normal");
    }
    let replica = deployment.settle()[0].replicas[0];
    deployment.servers[replica].restart();
    deployment.settle();
    match topology {
        Topology::Standalone => {}
        Topology::Sentinel => drop(deployment.sentinel_failover()),
        Topology::Cluster => deployment.cluster_failover(replica),
    }
    deployment.verify();
    for (_, node) in deployment.running() {
        let reply = connect(node.port).and_then(|mut c| c.show(&security.auth("app", PASSWORD)));
        assert!(reply.expect("a reply").starts_with("-WRONGPASS"), "port {}", node.port);
    }
}

/// Runs a command on every server, and saves the configuration.
fn run_on_servers(deployment: &Deployment, command: &str) {
    for (_, node) in deployment.running() {
        node.run(command);
        node.run("CONFIG REWRITE");
    }
}

fn change_every_user(deployment: &Deployment, rule: &str) {
    for (user, _) in SERVER_USERS {
        run_on_servers(deployment, &format!("ACL SETUSER {user} {rule}"));
    }
}

fn update_sentinels(deployment: &Deployment) {
    for sentinel in &deployment.sentinels {
        sentinel.run(&format!("SENTINEL SET db auth-pass {NEW_PASSWORD}"));
    }
}

test_each_topology!(rotate_password);
