//! Commands of the group `search`. Redis 8.0 is the first release that includes them.
//!
//! The forms that end in `IFNX` and `IFX` are those of the replication stream, and can be repeated.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::command;
use crate::command::category::{IN_DANGEROUS, IN_SEARCH};
use crate::command::flag::{DENYOOM, NONE, NOSCRIPT, READONLY, WRITE};

pub(super) const ROWS: [Command; 19] = [
    command(Id::FtAlterifnx, "ft._alterifnx", -5, WRITE | DENYOOM | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(N)",
        "Like FT.ALTER, but succeeds if the fields exist.",
    ),
    command(Id::FtAliasaddifnx, "ft._aliasaddifnx", 3, WRITE | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(1)",
        "Like FT.ALIASADD, but succeeds if the alias exists.",
    ),
    command(Id::FtAliasdelifx, "ft._aliasdelifx", 2, WRITE | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(1)",
        "Like FT.ALIASDEL, but succeeds if the alias is missing.",
    ),
    command(Id::FtCreateifnx, "ft._createifnx", -5, WRITE | DENYOOM | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(N)",
        "Like FT.CREATE, but succeeds if the index exists.",
    ),
    command(Id::FtDropindexifx, "ft._dropindexifx", -2, WRITE | NOSCRIPT, IN_SEARCH | IN_DANGEROUS)
        .about("8.0.0", "O(1)", "Like FT.DROPINDEX, but succeeds if the index is missing."),
    command(Id::FtList, "ft._list", 1, READONLY, IN_SEARCH).about(
        "8.0.0",
        "O(N)",
        "Lists the indexes.",
    ),
    command(Id::FtAggregate, "ft.aggregate", -3, READONLY, IN_SEARCH).about(
        "8.0.0",
        "O(N)",
        "Runs a query, and groups and transforms its results.",
    ),
    command(Id::FtAliasadd, "ft.aliasadd", 3, WRITE | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(1)",
        "Gives an index a further name.",
    ),
    command(Id::FtAliasdel, "ft.aliasdel", 2, WRITE | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(1)",
        "Removes an alias.",
    ),
    command(Id::FtAliasupdate, "ft.aliasupdate", 3, WRITE | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(1)",
        "Adds an alias, or moves it to another index.",
    ),
    command(Id::FtAlter, "ft.alter", -5, WRITE | DENYOOM | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(N)",
        "Adds fields to an index.",
    ),
    command(Id::FtCreate, "ft.create", -2, WRITE | DENYOOM | NOSCRIPT, IN_SEARCH).about(
        "8.0.0",
        "O(N)",
        "Creates an index of hashes or JSON documents.",
    ),
    command(Id::FtCursor, "ft.cursor", -2, NONE, IN_SEARCH).about(
        "8.0.0",
        "Depends on the subcommand.",
        "Manages the cursors of FT.AGGREGATE.",
    ),
    command(Id::FtCursorDel, "del", 4, READONLY, IN_SEARCH).within(Id::FtCursor).about(
        "8.0.0",
        "O(1)",
        "Closes a cursor.",
    ),
    command(Id::FtCursorRead, "read", -4, READONLY, IN_SEARCH).within(Id::FtCursor).about(
        "8.0.0",
        "O(N)",
        "Reads the next rows of a cursor.",
    ),
    command(Id::FtDropindex, "ft.dropindex", -2, WRITE | NOSCRIPT, IN_SEARCH | IN_DANGEROUS).about(
        "8.0.0",
        "O(N)",
        "Deletes an index, and on request its documents.",
    ),
    command(Id::FtInfo, "ft.info", 2, READONLY, IN_SEARCH).about(
        "8.0.0",
        "O(1)",
        "Describes an index.",
    ),
    command(Id::FtSearch, "ft.search", -3, READONLY, IN_SEARCH).about(
        "8.0.0",
        "O(N)",
        "Returns the documents that match a query.",
    ),
    command(Id::FtTagvals, "ft.tagvals", 3, READONLY, IN_SEARCH).about(
        "8.0.0",
        "O(N)",
        "Lists the values of a tag field.",
    ),
];
