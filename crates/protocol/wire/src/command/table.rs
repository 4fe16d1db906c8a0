//! Assembles the command table from the groups.

mod bitmap;
mod cluster;
mod connection;
mod generic;
mod geo;
mod hash;
mod hyperloglog;
mod json;
mod list;
mod pubsub;
mod scripting;
mod search;
mod sentinel;
mod server;
mod set;
mod sorted_set;
mod stream;
mod string;
mod transaction;

use super::{Command, CommandId, Group};

/// How many commands and subcommands there are.
pub(super) const COUNT: usize = {
    let mut count = 0;
    let mut i = 0;
    while i < GROUPS.len() {
        count += GROUPS[i].1.len();
        i += 1;
    }
    count
};

const GROUPS: [(Group, &[Command]); 19] = [
    (Group::Bitmap, &bitmap::ROWS),
    (Group::Cluster, &cluster::ROWS),
    (Group::Connection, &connection::ROWS),
    (Group::Generic, &generic::ROWS),
    (Group::Geo, &geo::ROWS),
    (Group::Hash, &hash::ROWS),
    (Group::Hyperloglog, &hyperloglog::ROWS),
    (Group::Json, &json::ROWS),
    (Group::List, &list::ROWS),
    (Group::Pubsub, &pubsub::ROWS),
    (Group::Scripting, &scripting::ROWS),
    (Group::Search, &search::ROWS),
    (Group::Sentinel, &sentinel::ROWS),
    (Group::Server, &server::ROWS),
    (Group::Set, &set::ROWS),
    (Group::SortedSet, &sorted_set::ROWS),
    (Group::Stream, &stream::ROWS),
    (Group::String, &string::ROWS),
    (Group::Transactions, &transaction::ROWS),
];

/// All commands, indexed by ID.
pub(super) static TABLE: [Command; COUNT] = {
    let mut table = ROWS;
    let mut at = 0;
    while at < COUNT {
        if let Some(parent) = table[at].parent {
            let parent = parent as usize;
            table[parent].subcommands = IDS.split_at(at + 1).0.split_at(parent + 1).1;
        }
        at += 1;
    }
    table
};

/// Every ID in order. The subcommands of a container are a slice of it.
static IDS: [CommandId; COUNT] = {
    let (mut ids, mut at) = ([ROWS[0].id; COUNT], 0);
    while at < COUNT {
        ids[at] = ROWS[at].id;
        at += 1;
    }
    ids
};

/// The rows of all groups.
static ROWS: [Command; COUNT] = {
    let mut table = [GROUPS[0].1[0]; COUNT];
    let (mut at, mut group) = (0, 0);
    while group < GROUPS.len() {
        let (name, rows) = GROUPS[group];
        let mut i = 0;
        while i < rows.len() {
            assert!(rows[i].id as usize == at, "the order of the ids is the order of the rows");
            table[at] = rows[i].complete(name);
            at += 1;
            i += 1;
        }
        group += 1;
    }
    table
};
