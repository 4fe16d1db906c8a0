//! Commands of the group `string`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key, key_range};
use crate::command::category::IN_STRING;
use crate::command::flag::{DENYOOM, FAST, READONLY, WRITE};
use crate::command::keys::uses::{ACCESS, DELETE, INSERT, OW, RM, RO, RW, UPDATE, VARIABLE_FLAGS};
use crate::command::keys::{Begin, Find, KeySpec};

pub(super) const ROWS: [Command; 27] = [
    command(Id::Append, "append", 3, WRITE | DENYOOM | FAST, IN_STRING)
        .about("2.0.0", "O(1)", "Adds to the end of a string.")
        .keys(&[key(1, RW | INSERT)]),
    command(Id::Decr, "decr", 2, WRITE | DENYOOM | FAST, IN_STRING)
        .about("1.0.0", "O(1)", "Takes one from an integer.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Decrby, "decrby", 3, WRITE | DENYOOM | FAST, IN_STRING)
        .about("1.0.0", "O(1)", "Takes an amount from an integer.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Delex, "delex", -2, WRITE | FAST, IN_STRING)
        .about("8.4.0", "O(1)", "Removes a key if its value or digest meets a condition.")
        .keys(&[key(1, RW | DELETE | VARIABLE_FLAGS)]),
    command(Id::Delifeq, "delifeq", 3, WRITE | FAST, IN_STRING)
        .about("9.0.0", "O(1)", "Removes a string if it has a given value.")
        .keys(&[key(1, RM | DELETE)]),
    command(Id::Digest, "digest", 2, READONLY | FAST, IN_STRING)
        .about("8.4.0", "O(N)", "Computes the XXH3 digest of a string.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Get, "get", 2, READONLY | FAST, IN_STRING)
        .about("1.0.0", "O(1)", "Reads a string.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Getdel, "getdel", 2, WRITE | FAST, IN_STRING)
        .about("6.2.0", "O(1)", "Reads a string and removes it.")
        .keys(&[key(1, RW | ACCESS | DELETE)]),
    command(Id::Getex, "getex", -2, WRITE | FAST, IN_STRING)
        .about("6.2.0", "O(1)", "Reads a string and changes its expiry.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Getrange, "getrange", 4, READONLY, IN_STRING)
        .about("2.4.0", "O(N)", "Reads a part of a string.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Getset, "getset", 3, WRITE | DENYOOM | FAST, IN_STRING)
        .about("1.0.0", "O(1)", "Reads a string and replaces it.")
        .keys(&[key(1, RW | ACCESS | UPDATE)])
        .deprecated("6.2.0"),
    command(Id::Incr, "incr", 2, WRITE | DENYOOM | FAST, IN_STRING)
        .about("1.0.0", "O(1)", "Adds one to an integer.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Incrby, "incrby", 3, WRITE | DENYOOM | FAST, IN_STRING)
        .about("1.0.0", "O(1)", "Adds an amount to an integer.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Incrbyfloat, "incrbyfloat", 3, WRITE | DENYOOM | FAST, IN_STRING)
        .about("2.6.0", "O(1)", "Adds an amount to a floating-point number.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Increx, "increx", -2, WRITE | DENYOOM | FAST, IN_STRING)
        .about("8.8.0", "O(1)", "Adds to a number within bounds and sets its expiry.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::Lcs, "lcs", -3, READONLY, IN_STRING)
        .about("7.0.0", "O(N*M)", "Finds the longest common subsequence of two strings.")
        .keys(&[KeySpec { begin: Begin::Index(1), find: Find::Range(1, 1, 0), uses: RO | ACCESS }]),
    command(Id::Mget, "mget", -2, READONLY | FAST, IN_STRING)
        .about("1.0.0", "O(N)", "Reads several strings.")
        .keys(&[key_range(1, -1, 1, RO | ACCESS)])
        .tips(&["request_policy:multi_shard"]),
    command(Id::Mset, "mset", -3, WRITE | DENYOOM, IN_STRING)
        .about("1.0.1", "O(N)", "Writes several strings.")
        .keys(&[key_range(1, -1, 2, OW | UPDATE)])
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"]),
    command(Id::Msetex, "msetex", -4, WRITE | DENYOOM, IN_STRING)
        .about("9.1.0", "O(N)", "Writes several strings with a common expiry.")
        .keys(&[KeySpec { begin: Begin::Index(1), find: Find::Count(0, 1, 2), uses: OW | UPDATE }])
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"]),
    command(Id::Msetnx, "msetnx", -3, WRITE | DENYOOM, IN_STRING)
        .about("1.0.1", "O(N)", "Writes several strings if none of the keys exists.")
        .keys(&[key_range(1, -1, 2, OW | INSERT)]),
    command(Id::Psetex, "psetex", 4, WRITE | DENYOOM, IN_STRING)
        .about("2.6.0", "O(1)", "Writes a string that expires after milliseconds.")
        .keys(&[key(1, OW | UPDATE)])
        .deprecated("2.6.12"),
    command(Id::Set, "set", -3, WRITE | DENYOOM, IN_STRING)
        .about("1.0.0", "O(1)", "Writes a string, whatever the key held before.")
        .keys(&[key(1, RW | ACCESS | UPDATE | VARIABLE_FLAGS)]),
    command(Id::Setex, "setex", 4, WRITE | DENYOOM, IN_STRING)
        .about("2.0.0", "O(1)", "Writes a string that expires after seconds.")
        .keys(&[key(1, OW | UPDATE)])
        .deprecated("2.6.12"),
    command(Id::Setnx, "setnx", 3, WRITE | DENYOOM | FAST, IN_STRING)
        .about("1.0.0", "O(1)", "Writes a string if the key does not exist.")
        .keys(&[key(1, OW | INSERT)])
        .deprecated("2.6.12"),
    command(Id::Setrange, "setrange", 4, WRITE | DENYOOM, IN_STRING)
        .about("2.2.0", "O(1)", "Overwrites a part of a string.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::Strlen, "strlen", 2, READONLY | FAST, IN_STRING)
        .about("2.2.0", "O(1)", "Measures a string.")
        .keys(&[key(1, RO)]),
    command(Id::Substr, "substr", 4, READONLY, IN_STRING)
        .about("1.0.0", "O(N)", "Reads a part of a string.")
        .keys(&[key(1, RO | ACCESS)])
        .deprecated("2.0.0"),
];
