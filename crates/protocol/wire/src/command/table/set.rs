//! Commands of the group `set`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, counted_keys, key, key_range};
use crate::command::category::IN_SET;
use crate::command::flag::{DENYOOM, FAST, READONLY, WRITE};
use crate::command::keys::uses::{ACCESS, DELETE, INSERT, OW, RO, RW, UPDATE};

pub(super) const ROWS: [Command; 19] = [
    command(Id::Sadd, "sadd", -3, WRITE | DENYOOM | FAST, IN_SET)
        .about("1.0.0", "O(1)", "Adds members to a set.")
        .keys(&[key(1, RW | INSERT)]),
    command(Id::Scard, "scard", 2, READONLY | FAST, IN_SET)
        .about("1.0.0", "O(1)", "Counts the members of a set.")
        .keys(&[key(1, RO)]),
    command(Id::Sdiff, "sdiff", -2, READONLY, IN_SET)
        .about("1.0.0", "O(N)", "Subtracts sets from the first.")
        .keys(&[key_range(1, -1, 1, RO | ACCESS)])
        .tips(&["nondeterministic_output_order"]),
    command(Id::Sdiffcard, "sdiffcard", -3, READONLY, IN_SET)
        .about("8.10.0", "O(N)", "Counts the difference of sets.")
        .keys(&[counted_keys(1, RO | ACCESS)]),
    command(Id::Sdiffstore, "sdiffstore", -3, WRITE | DENYOOM, IN_SET)
        .about("1.0.0", "O(N)", "Subtracts sets from the first and keeps the result.")
        .keys(&[key(1, OW | UPDATE), key_range(2, -1, 1, RO | ACCESS)]),
    command(Id::Sinter, "sinter", -2, READONLY, IN_SET)
        .about("1.0.0", "O(N*M)", "Intersects sets.")
        .keys(&[key_range(1, -1, 1, RO | ACCESS)])
        .tips(&["nondeterministic_output_order"]),
    command(Id::Sintercard, "sintercard", -3, READONLY, IN_SET)
        .about("7.0.0", "O(N*M)", "Counts the intersection of sets.")
        .keys(&[counted_keys(1, RO | ACCESS)]),
    command(Id::Sinterstore, "sinterstore", -3, WRITE | DENYOOM, IN_SET)
        .about("1.0.0", "O(N*M)", "Intersects sets and keeps the result.")
        .keys(&[key(1, RW | UPDATE), key_range(2, -1, 1, RO | ACCESS)]),
    command(Id::Sismember, "sismember", 3, READONLY | FAST, IN_SET)
        .about("1.0.0", "O(1)", "Reports whether a member is in a set.")
        .keys(&[key(1, RO)]),
    command(Id::Smembers, "smembers", 2, READONLY, IN_SET)
        .about("1.0.0", "O(N)", "Reads all members.")
        .keys(&[key(1, RO | ACCESS)])
        .tips(&["nondeterministic_output_order"]),
    command(Id::Smismember, "smismember", -3, READONLY | FAST, IN_SET)
        .about("6.2.0", "O(N)", "Reports which members are in a set.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Smove, "smove", 4, WRITE | FAST, IN_SET)
        .about("1.0.0", "O(1)", "Moves a member to another set.")
        .keys(&[key(1, RW | ACCESS | DELETE), key(2, RW | INSERT)]),
    command(Id::Spop, "spop", -2, WRITE | FAST, IN_SET)
        .about("1.0.0", "", "Takes random members out of a set.")
        .keys(&[key(1, RW | ACCESS | DELETE)])
        .tips(&["nondeterministic_output"]),
    command(Id::Srandmember, "srandmember", -2, READONLY, IN_SET)
        .about("1.0.0", "", "Picks members at random.")
        .keys(&[key(1, RO | ACCESS)])
        .tips(&["nondeterministic_output"]),
    command(Id::Srem, "srem", -3, WRITE | FAST, IN_SET)
        .about("1.0.0", "O(N)", "Removes members of a set.")
        .keys(&[key(1, RW | DELETE)]),
    command(Id::Sscan, "sscan", -3, READONLY, IN_SET)
        .about("2.8.0", "O(1)", "Walks a set step by step.")
        .keys(&[key(1, RO | ACCESS)])
        .tips(&["nondeterministic_output"]),
    command(Id::Sunion, "sunion", -2, READONLY, IN_SET)
        .about("1.0.0", "O(N)", "Unites sets.")
        .keys(&[key_range(1, -1, 1, RO | ACCESS)])
        .tips(&["nondeterministic_output_order"]),
    command(Id::Sunioncard, "sunioncard", -3, READONLY, IN_SET)
        .about("8.10.0", "O(N)", "Counts the union of sets.")
        .keys(&[counted_keys(1, RO | ACCESS)]),
    command(Id::Sunionstore, "sunionstore", -3, WRITE | DENYOOM, IN_SET)
        .about("1.0.0", "O(N)", "Unites sets and keeps the result.")
        .keys(&[key(1, OW | UPDATE), key_range(2, -1, 1, RO | ACCESS)]),
];
