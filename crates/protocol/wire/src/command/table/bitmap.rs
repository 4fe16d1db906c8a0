//! Commands of the group `bitmap`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key, key_range};
use crate::command::category::IN_BITMAP;
use crate::command::flag::{DENYOOM, FAST, READONLY, WRITE};
use crate::command::keys::uses::{ACCESS, OW, RO, RW, UPDATE, VARIABLE_FLAGS};

pub(super) const ROWS: [Command; 7] = [
    command(Id::Bitcount, "bitcount", -2, READONLY, IN_BITMAP)
        .about("2.6.0", "O(N)", "Counts the bits that are set.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Bitfield, "bitfield", -2, WRITE | DENYOOM, IN_BITMAP)
        .about("3.2.0", "O(1)", "Reads and changes integers of any width inside a string.")
        .keys(&[key(1, RW | UPDATE | ACCESS | VARIABLE_FLAGS)]),
    command(Id::BitfieldRo, "bitfield_ro", -2, READONLY | FAST, IN_BITMAP)
        .about("6.0.0", "O(1)", "Reads integers of any width inside a string.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Bitop, "bitop", -4, WRITE | DENYOOM, IN_BITMAP)
        .about("2.6.0", "O(N)", "Combines strings bit by bit into another.")
        .keys(&[key(2, OW | UPDATE), key_range(3, -1, 1, RO | ACCESS)]),
    command(Id::Bitpos, "bitpos", -3, READONLY, IN_BITMAP)
        .about("2.8.7", "O(N)", "Finds the first set or clear bit.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Getbit, "getbit", 3, READONLY | FAST, IN_BITMAP)
        .about("2.2.0", "O(1)", "Reads a bit.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Setbit, "setbit", 4, WRITE | DENYOOM, IN_BITMAP)
        .about("2.2.0", "O(1)", "Sets or clears a bit.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
];
