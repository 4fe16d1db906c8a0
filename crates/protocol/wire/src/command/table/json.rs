//! Commands of the group `json`. Redis 8.0 is the first release that includes them.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key, key_range};
use crate::command::category::IN_JSON;
use crate::command::flag::{DENYOOM, NONE, READONLY, WRITE};
use crate::command::keys::uses::{ACCESS, DELETE, INSERT, RO, RW, UPDATE};

pub(super) const ROWS: [Command; 27] = [
    command(Id::JsonArrappend, "json.arrappend", -4, WRITE | DENYOOM, IN_JSON)
        .about("8.0.0", "O(N)", "Appends values to arrays.")
        .keys(&[key(1, RW | INSERT)]),
    command(Id::JsonArrindex, "json.arrindex", -4, READONLY, IN_JSON)
        .about("8.0.0", "O(N)", "Finds a value in arrays.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::JsonArrinsert, "json.arrinsert", -5, WRITE | DENYOOM, IN_JSON)
        .about("8.0.0", "O(N)", "Inserts values into arrays.")
        .keys(&[key(1, RW | INSERT)]),
    command(Id::JsonArrlen, "json.arrlen", -2, READONLY, IN_JSON)
        .about("8.0.0", "O(N)", "Counts the elements of arrays.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::JsonArrpop, "json.arrpop", -2, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Removes and returns one element of arrays.")
        .keys(&[key(1, RW | ACCESS | DELETE)]),
    command(Id::JsonArrtrim, "json.arrtrim", 5, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Trims arrays to a range.")
        .keys(&[key(1, RW | DELETE)]),
    command(Id::JsonClear, "json.clear", -2, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Empties arrays and objects, and sets numbers to 0.")
        .keys(&[key(1, RW | DELETE)]),
    command(Id::JsonDebug, "json.debug", -2, NONE, IN_JSON).about(
        "8.0.0",
        "Depends on the subcommand.",
        "Inspects documents.",
    ),
    command(Id::JsonDebugHelp, "help", 2, NONE, IN_JSON).within(Id::JsonDebug).about(
        "8.0.0",
        "O(1)",
        "Lists the subcommands.",
    ),
    command(Id::JsonDebugMemory, "memory", -3, READONLY, IN_JSON)
        .within(Id::JsonDebug)
        .about("8.0.0", "O(N)", "Reports the memory of values in bytes.")
        .keys(&[key(2, RO | ACCESS)]),
    command(Id::JsonDel, "json.del", -2, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Deletes values, or the whole document.")
        .keys(&[key(1, RW | DELETE)]),
    command(Id::JsonForget, "json.forget", -2, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Does the same as JSON.DEL.")
        .keys(&[key(1, RW | DELETE)]),
    command(Id::JsonGet, "json.get", -2, READONLY, IN_JSON)
        .about("8.0.0", "O(N)", "Reads values as JSON text.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::JsonMerge, "json.merge", -4, WRITE | DENYOOM, IN_JSON)
        .about("8.0.0", "O(M+N)", "Applies a merge patch to values.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::JsonMget, "json.mget", -3, READONLY, IN_JSON)
        .about("8.0.0", "O(M*N)", "Reads one path of several documents.")
        .keys(&[key_range(1, -2, 1, RO | ACCESS)]),
    command(Id::JsonMset, "json.mset", -4, WRITE | DENYOOM, IN_JSON)
        .about("8.0.0", "O(K*(M+N))", "Sets values in several documents at once.")
        .keys(&[key_range(1, -1, 3, RW | UPDATE)]),
    command(Id::JsonNumincrby, "json.numincrby", 4, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Adds to numbers.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::JsonNummultby, "json.nummultby", 4, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Multiplies numbers.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::JsonNumpowby, "json.numpowby", 4, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Raises numbers to a power.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::JsonObjkeys, "json.objkeys", -2, READONLY, IN_JSON)
        .about("8.0.0", "O(N)", "Lists the member names of objects.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::JsonObjlen, "json.objlen", -2, READONLY, IN_JSON)
        .about("8.0.0", "O(N)", "Counts the members of objects.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::JsonResp, "json.resp", -2, READONLY, IN_JSON)
        .about("8.0.0", "O(N)", "Reads values as nested replies.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::JsonSet, "json.set", -4, WRITE | DENYOOM, IN_JSON)
        .about("8.0.0", "O(M+N)", "Sets values, or the whole document.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::JsonStrappend, "json.strappend", -3, WRITE | DENYOOM, IN_JSON)
        .about("8.0.0", "O(N)", "Appends to strings.")
        .keys(&[key(1, RW | INSERT)]),
    command(Id::JsonStrlen, "json.strlen", -2, READONLY, IN_JSON)
        .about("8.0.0", "O(N)", "Measures strings.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::JsonToggle, "json.toggle", 3, WRITE, IN_JSON)
        .about("8.0.0", "O(N)", "Inverts booleans.")
        .keys(&[key(1, RW | ACCESS | UPDATE)]),
    command(Id::JsonType, "json.type", -2, READONLY, IN_JSON)
        .about("8.0.0", "O(N)", "Names the types of values.")
        .keys(&[key(1, RO | ACCESS)]),
];
