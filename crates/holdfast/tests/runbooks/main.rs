//! Runbooks: routine operations on populated deployments, step by step as an operator does them.
//!
//! Every deployment has keys of every type in all slots, a password, a client that writes all the
//! time, and otherwise default settings. With `RUNBOOK_SERVER=redis` the same procedures run on
//! `redis-server`, as a control. With `RUNBOOK_SECURITY=tls` they run with TLS and ACL users, and
//! with `RUNBOOK_LOSSLESS=yes` in lossless mode.

mod backup_restore;
mod cache_restart;
mod full_restart;
mod harness;
mod hostnames;
mod password_rotation;
mod replace_node;
mod rolling_restart;
mod scaling;
mod wipe;
