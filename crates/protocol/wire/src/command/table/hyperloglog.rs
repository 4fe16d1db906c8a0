//! Commands of the group `hyperloglog`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key, key_range};
use crate::command::category::IN_HYPERLOGLOG;
use crate::command::flag::{ADMIN, DENYOOM, FAST, MAY_REPLICATE, READONLY, WRITE};
use crate::command::keys::uses::{ACCESS, INSERT, RO, RW};

pub(super) const ROWS: [Command; 5] = [
    command(Id::Pfadd, "pfadd", -2, WRITE | DENYOOM | FAST, IN_HYPERLOGLOG)
        .about("2.8.9", "O(1)", "Adds elements to an estimator.")
        .keys(&[key(1, RW | INSERT)]),
    command(Id::Pfcount, "pfcount", -2, READONLY | MAY_REPLICATE, IN_HYPERLOGLOG)
        .about("2.8.9", "O(1)", "Estimates how many different elements were added.")
        .keys(&[key_range(1, -1, 1, RW | ACCESS)]),
    command(Id::Pfdebug, "pfdebug", 3, WRITE | DENYOOM | ADMIN, IN_HYPERLOGLOG)
        .about("2.8.9", "", "Shows the inside of an estimator.")
        .keys(&[key(2, RW | ACCESS)])
        .system(),
    command(Id::Pfmerge, "pfmerge", -2, WRITE | DENYOOM, IN_HYPERLOGLOG)
        .about("2.8.9", "O(N)", "Unites estimators into one.")
        .keys(&[key(1, RW | ACCESS | INSERT), key_range(2, -1, 1, RO | ACCESS)]),
    command(Id::Pfselftest, "pfselftest", 1, ADMIN, IN_HYPERLOGLOG)
        .about("2.8.9", "", "Tests the estimator.")
        .system(),
];
