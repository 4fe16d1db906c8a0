//! Flows that involve several components. docs/internals/proxy.md lists their layers.
//!
//! A function that dispatches a request returns whether the request has been *taken*: sent, held or
//! answered. If not, the client waits, and the request is dispatched again when the client resumes.

mod auth;
mod configure;
mod deployment;
mod dispatch;
mod events;
mod failures;
mod maintenance;
mod migration;
mod permission;
mod queries;
mod reattachment;
mod redirect;
mod replies;
mod requests;
mod routing;
mod search;
mod search_results;
mod subscribe;
mod tracking;
mod transaction;

use super::Relay;
use super::clients::context::Context;
