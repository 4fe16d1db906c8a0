//! COMMANDLOG, and SLOWLOG, which reads the same log as `COMMANDLOG ... slow`.

use crate::statistics::{CommandLogs, LogType};
use wire::command::CommandId;
use wire::number::parse_i64;
use wire::reply::Reply;

/// Runs GET, LEN or RESET. `words` are the arguments after the subcommand.
pub(super) fn run(logs: &mut CommandLogs, id: CommandId, words: &[&[u8]], reply: &mut Reply<'_>) {
    use CommandId::{CommandlogGet, CommandlogLen, SlowlogGet, SlowlogLen, SlowlogReset};
    let count = words.first().filter(|_| matches!(id, SlowlogGet | CommandlogGet));
    let count = match count.map(|word| parse_i64(word)) {
        None => 10,
        Some(Some(-1)) => usize::MAX,
        Some(Some(count @ 0..)) => count as usize,
        Some(_) => return reply.error("ERR count should be greater than or equal to -1"),
    };
    let kind = match id {
        SlowlogGet | SlowlogLen | SlowlogReset => Some(LogType::Slow),
        _ => words.last().and_then(|name| LogType::by_name(name)),
    };
    let Some(log) = kind.map(|kind| logs.log(kind)) else {
        let text = "ERR type should be one of the following: slow, large-request, large-reply";
        return reply.error(text);
    };
    match id {
        SlowlogGet | CommandlogGet => log.get(count, reply),
        SlowlogLen | CommandlogLen => reply.integer(log.len() as i64),
        _ => {
            log.clear();
            reply.ok();
        }
    }
}
