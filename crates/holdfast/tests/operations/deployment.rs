//! Deployments under faults and mistakes, and their proxies.

mod backup;
mod bad_disks;
mod client_libraries;
mod cluster_bus;
mod copies;
mod declarations;
mod defaults;
mod exactly_once;
mod functions;
mod identity;
mod lost_majority;
mod maintenance;
mod mistakes;
mod one_server;
mod runaway_scripts;
mod settings;
mod standalone_proxy;
mod subscribers;
mod tunnels;
mod user_files;
