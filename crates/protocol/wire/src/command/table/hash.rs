//! Commands of the group `hash`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key};
use crate::command::category::IN_HASH;
use crate::command::flag::{DENYOOM, FAST, NONE, READONLY, WRITE};
use crate::command::keys::uses::{ACCESS, DELETE, INSERT, OW, RO, RW, UPDATE};

pub(super) const ROWS: [Command; 33] = [
    command(Id::Hdel, "hdel", -3, WRITE | FAST, IN_HASH)
        .about("2.0.0", "O(N)", "Removes fields of a hash.")
        .keys(&[key(1, RW | DELETE)]),
    command(Id::Hexists, "hexists", 3, READONLY | FAST, IN_HASH)
        .about("2.0.0", "O(1)", "Reports whether a field exists.")
        .keys(&[key(1, RO)]),
    command(Id::Hexpire, "hexpire", -6, WRITE | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Sets the time to live of fields in seconds.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::Hexpireat, "hexpireat", -6, WRITE | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Sets the expiry time of fields in Unix seconds.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::Hexpiretime, "hexpiretime", -5, READONLY | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Reads the expiry time of fields in Unix seconds.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Hget, "hget", 3, READONLY | FAST, IN_HASH)
        .about("2.0.0", "O(1)", "Reads a field.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Hgetall, "hgetall", 2, READONLY, IN_HASH)
        .about("2.0.0", "O(N)", "Reads all fields and values.")
        .keys(&[key(1, RO | ACCESS)])
        .tips(&["nondeterministic_output_order"]),
    command(Id::Hgetdel, "hgetdel", -5, WRITE | FAST, IN_HASH)
        .about("8.0.0", "O(N)", "Reads fields and removes them.")
        .keys(&[key(1, RW | ACCESS | DELETE)]),
    command(Id::Hgetex, "hgetex", -5, WRITE | FAST, IN_HASH)
        .about("8.0.0", "O(N)", "Reads fields and changes their expiry.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Himport, "himport", -2, NONE, NONE).about(
        "8.10.0",
        "",
        "Commands that create many hashes.",
    ),
    command(Id::HimportDiscard, "discard", 3, NONE, IN_HASH)
        .about("8.10.0", "O(N)", "Removes a fieldset of the connection.")
        .within(Id::Himport)
        .tips(&["request_policy:all_shards"]),
    command(Id::HimportDiscardall, "discardall", 2, NONE, IN_HASH)
        .about("8.10.0", "O(N)", "Removes all fieldsets of the connection.")
        .within(Id::Himport)
        .tips(&["request_policy:all_shards"]),
    command(Id::HimportPrepare, "prepare", -4, DENYOOM, IN_HASH)
        .about("8.10.0", "O(N)", "Declares a list of field names for the connection.")
        .within(Id::Himport)
        .tips(&["request_policy:all_shards"]),
    command(Id::HimportSet, "set", -5, WRITE | DENYOOM, IN_HASH)
        .about("8.10.0", "O(N)", "Replaces a hash with values for the names of a fieldset.")
        .keys(&[key(2, OW | UPDATE)])
        .within(Id::Himport),
    command(Id::Hincrby, "hincrby", 4, WRITE | DENYOOM | FAST, IN_HASH)
        .about("2.0.0", "O(1)", "Adds an amount to an integer field.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Hincrbyfloat, "hincrbyfloat", 4, WRITE | DENYOOM | FAST, IN_HASH)
        .about("2.6.0", "O(1)", "Adds an amount to a floating-point field.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Hkeys, "hkeys", 2, READONLY, IN_HASH)
        .about("2.0.0", "O(N)", "Reads the names of all fields.")
        .keys(&[key(1, RO | ACCESS)])
        .tips(&["nondeterministic_output_order"]),
    command(Id::Hlen, "hlen", 2, READONLY | FAST, IN_HASH)
        .about("2.0.0", "O(1)", "Counts the fields of a hash.")
        .keys(&[key(1, RO)]),
    command(Id::Hmget, "hmget", -3, READONLY | FAST, IN_HASH)
        .about("2.0.0", "O(N)", "Reads several fields.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Hmset, "hmset", -4, WRITE | DENYOOM | FAST, IN_HASH)
        .about("2.0.0", "O(N)", "Writes several fields.")
        .keys(&[key(1, RW | UPDATE)])
        .deprecated("4.0.0"),
    command(Id::Hpersist, "hpersist", -5, WRITE | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Removes the expiry of fields.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::Hpexpire, "hpexpire", -6, WRITE | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Sets the time to live of fields in milliseconds.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::Hpexpireat, "hpexpireat", -6, WRITE | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Sets the expiry time of fields in Unix milliseconds.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::Hpexpiretime, "hpexpiretime", -5, READONLY | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Reads the expiry time of fields in Unix milliseconds.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Hpttl, "hpttl", -5, READONLY | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Reads the time to live of fields in milliseconds.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Hrandfield, "hrandfield", -2, READONLY, IN_HASH)
        .about("6.2.0", "O(N)", "Picks fields at random.")
        .keys(&[key(1, RO | ACCESS)])
        .tips(&["nondeterministic_output"]),
    command(Id::Hscan, "hscan", -3, READONLY, IN_HASH)
        .about("2.8.0", "O(1)", "Walks a hash step by step.")
        .keys(&[key(1, RO | ACCESS)])
        .tips(&["nondeterministic_output"]),
    command(Id::Hset, "hset", -4, WRITE | DENYOOM | FAST, IN_HASH)
        .about("2.0.0", "O(1)", "Writes fields.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::Hsetex, "hsetex", -6, WRITE | DENYOOM | FAST, IN_HASH)
        .about("8.0.0", "O(N)", "Writes fields with an expiry.")
        .keys(&[key(1, RW | INSERT)]),
    command(Id::Hsetnx, "hsetnx", 4, WRITE | DENYOOM | FAST, IN_HASH)
        .about("2.0.0", "O(1)", "Writes a field if it does not exist.")
        .keys(&[key(1, RW | INSERT)]),
    command(Id::Hstrlen, "hstrlen", 3, READONLY | FAST, IN_HASH)
        .about("3.2.0", "O(1)", "Measures the value of a field.")
        .keys(&[key(1, RO)]),
    command(Id::Httl, "httl", -5, READONLY | FAST, IN_HASH)
        .about("7.4.0", "O(N)", "Reads the time to live of fields in seconds.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Hvals, "hvals", 2, READONLY, IN_HASH)
        .about("2.0.0", "O(N)", "Reads the values of all fields.")
        .keys(&[key(1, RO | ACCESS)])
        .tips(&["nondeterministic_output_order"]),
];
