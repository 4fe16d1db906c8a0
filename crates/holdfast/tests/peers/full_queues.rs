//! The workers of job libraries drain a queue that has filled the memory of a deployment.

use crate::applications::{IOREDIS, Metrics, node, python};
use std::path::Path;
use std::process::Command;
use testkit::{Deployment, Outcome, npm, pip};

const CACHE: &str = env!("CARGO_TARGET_TMPDIR");

#[test]
fn bullmq_drains_a_full_queue() {
    let modules = npm::modules(Path::new(CACHE), &[IOREDIS, "bullmq@6.9.14"]).expect("packages");
    fill_and_drain(node(&modules, "full_queue"));
}

#[test]
fn celery_drains_a_full_queue() {
    let packages = pip::packages(Path::new(CACHE), &["redis==8.2.1", "celery==5.7.0"]);
    let mut program = python("full_queue");
    program.env("PYTHONPATH", packages.expect("packages"));
    fill_and_drain(program);
}

fn fill_and_drain(mut program: Command) {
    let declared = Deployment::declare_without_password(3, "maxmemory 24mb");
    let deployment = declared.try_start().expect("it forms");
    let proxy_port = deployment.proxy(deployment.primary() + 1);
    let outcome = Outcome::of(program.arg(proxy_port.to_string())).assert_code(0);
    let metrics = Metrics(outcome.stdout);
    assert!(metrics.get("added") > 100, "{}", metrics.0);
    assert_eq!(metrics.get("done"), metrics.get("added"));
}
