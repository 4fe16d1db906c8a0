//! Translates what a Valkey or Redis primary replicates about its atomic slot imports into
//! [markers](crate::keyspace::MigrationState::markers), which hide the incomplete slots.

/// The RDB AUX field in which Redis stores the task that its primary is running.
pub(crate) const REDIS_TASK_FIELD: &[u8] = b"cluster-asm-task";

/// The marker for a CLUSTER command in the replication stream, if it begins or ends an import.
pub fn marker_of_command(args: &[&[u8]]) -> Option<String> {
    let [_, subcommand, action, words @ ..] = args else { return None };
    if !subcommand.eq_ignore_ascii_case(b"syncslots") {
        return None;
    }
    let words: Vec<&str> = words.iter().map(|word| str::from_utf8(word).unwrap_or("")).collect();
    let after = |option: &str| {
        let at = words.iter().position(|word| word.eq_ignore_ascii_case(option))?;
        words.get(at + 1..).filter(|rest| !rest.is_empty())
    };
    match action.to_ascii_lowercase().as_slice() {
        b"establish" => {
            let ends = after("slotsrange")?.iter().map_while(|word| word.parse().ok());
            Some(valkey_marker(after("name")?[0], &ends.collect::<Vec<_>>()))
        }
        b"finish" => Some(format!("finish {}", after("name")?[0])),
        b"conf" => redis_marker(after("asm-task")?[0]),
        _ => None,
    }
}

/// The marker for a running import of Valkey. `ends` has the first and last slot of each range.
pub(crate) fn valkey_marker(name: &str, ends: &[u64]) -> String {
    let ranges = ends.as_chunks::<2>().0.iter().map(|range| format!(",{}-{}", range[0], range[1]));
    format!("valkey-import {name}{}", ranges.collect::<String>())
}

/// The marker for a task of Redis: `NAME:SOURCE:TARGET:OPERATION:STATE:RANGES`.
pub(crate) fn redis_marker(task: &str) -> Option<String> {
    match task.split(':').collect::<Vec<_>>()[..] {
        [name, _, _, "import", "completed" | "failed" | "canceled", ..] => {
            Some(format!("finish {name}"))
        }
        [name, _, _, "import", _, ranges, ..] => {
            Some(format!("redis-import {name},{}", ranges.replace(' ', ",")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_of_both_vendors_become_markers() {
        for (line, marker) in [
            ("ESTABLISH|SOURCE|s|NAME|n|SLOTSRANGE|1|2|7|7", Some("valkey-import n,1-2,7-7")),
            ("establish|slotsrange|1|2|name|n", Some("valkey-import n,1-2")),
            ("FINISH|STATE|failed|NAME|n|MESSAGE|name", Some("finish n")),
            ("CONF|ASM-TASK|n:s:t:import:connecting:1-2 7-7", Some("redis-import n,1-2,7-7")),
            ("CONF|ASM-TASK|n:s:t:import:failed:1-2", Some("finish n")),
            ("CONF|ASM-TASK|n:s:t:migrate:handoff:1-2", None),
            ("CONF|SLOT-INFO|1:1:0", None),
            ("FINISH|NAME", None),
        ] {
            let line = format!("CLUSTER|SYNCSLOTS|{line}");
            let args: Vec<&[u8]> = line.split('|').map(str::as_bytes).collect();
            assert_eq!(marker_of_command(&args).as_deref(), marker, "{line}");
        }
    }
}
