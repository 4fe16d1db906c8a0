//! The reply to INFO: that of one server as if it were standalone, with the totals of all shards.

use wire::number::{human, parse_u64};

/// The beginnings of the names of the fields that are added up.
const TOTALS: [&str; 38] = [
    "acl_access_denied_",
    "aof_base_size",
    "aof_current_size",
    "blocked_clients",
    "client_output_buffer_limit_disconnections",
    "client_query_buffer_limit_disconnections",
    "clients_in_timeout_table",
    "connected_clients",
    "evicted_",
    "expired_keys",
    "expired_subkeys",
    "instantaneous_input_",
    "instantaneous_ops_per_sec",
    "instantaneous_output_",
    "keyspace_",
    "lazyfree",
    "maxclients",
    "maxmemory",
    "mem_clients_",
    "pubsub",
    "rdb_changes_since_last_save",
    "rejected_connections",
    "sync_",
    "total_blocking_keys",
    "total_commands_processed",
    "total_connections_received",
    "total_error_replies",
    "total_net_",
    "total_reads_processed",
    "total_watched_keys",
    "total_writes_processed",
    "tracking_",
    "used_cpu_",
    "used_memory",
    "watching_clients",
    // These have one line for each database, command or error, which another shard may lack.
    "cmdstat_",
    "db",
    "errorstat_",
];
/// The sections that have those lines.
const LISTS: [&str; 3] = ["# Commandstats", "# Errorstats", "# Keyspace"];

/// A heading and its fields.
type Section = (String, Vec<(String, String)>);

/// Combines the replies of the shards. The first supplies the fields that have no total. Returns
/// `None` if one is not a string.
pub(super) fn combine(replies: &[&[u8]]) -> Option<Vec<u8>> {
    let (first, others) = replies.split_first()?;
    let mut text = text_of(first)?;
    if !others.is_empty() {
        let mut totals = parse(&text);
        for other in others {
            add(&mut totals, parse(&text_of(other)?));
        }
        text = show(&totals);
    }
    let text = text
        .replace("redis_mode:cluster\r\n", "redis_mode:standalone\r\n")
        .replace("cluster_enabled:1\r\n", "cluster_enabled:0\r\n");
    let (kind, format) = if first.starts_with(b"=") { ('=', "txt:") } else { ('$', "") };
    Some(format!("{kind}{}\r\n{format}{text}\r\n", format.len() + text.len()).into_bytes())
}

fn text_of(reply: &[u8]) -> Option<String> {
    let text = reply[memchr::memchr(b'\n', reply)? + 1..].strip_suffix(b"\r\n")?;
    let text = match reply.first()? {
        b'$' => text,
        b'=' => text.get(4..)?,
        _ => return None,
    };
    Some(String::from_utf8_lossy(text).into_owned())
}

fn parse(text: &str) -> Vec<Section> {
    let mut sections: Vec<Section> = Vec::new();
    for line in text.lines() {
        match (line.split_once(':'), sections.last_mut()) {
            _ if line.starts_with('#') => sections.push((line.into(), Vec::new())),
            (Some((name, value)), Some((_, fields))) => fields.push((name.into(), value.into())),
            _ => {}
        }
    }
    sections
}

fn show(sections: &[Section]) -> String {
    let section = |(heading, fields): &Section| {
        let line = |(name, value): &(String, String)| {
            let bytes = name.strip_suffix("_human").filter(|name| has_total(name));
            let bytes = fields.iter().find(|(other, _)| Some(other.as_str()) == bytes);
            match bytes.and_then(|(_, bytes)| parse_u64(bytes.as_bytes())) {
                Some(bytes) => format!("{name}:{}\r\n", human(bytes)),
                None => format!("{name}:{value}\r\n"),
            }
        };
        format!("{heading}\r\n{}", fields.iter().map(line).collect::<String>())
    };
    sections.iter().map(section).collect::<Vec<_>>().join("\r\n")
}

fn has_total(name: &str) -> bool {
    TOTALS.iter().any(|start| name.starts_with(start))
}

fn add(totals: &mut [Section], shard: Vec<Section>) {
    for (heading, fields) in shard {
        let Some((_, own)) = totals.iter_mut().find(|(own, _)| *own == heading) else { continue };
        let is_list = LISTS.contains(&heading.as_str());
        for (name, value) in fields.into_iter().filter(|(name, _)| has_total(name)) {
            match own.iter_mut().find(|(known, _)| *known == name) {
                Some((_, total)) if is_list => *total = add_parts(total, &value),
                // One shard without a limit leaves the whole without one.
                Some((_, total)) if name == "maxmemory" && (total == "0" || value == "0") => {
                    *total = "0".into()
                }
                Some((_, total)) => *total = sum(total, &value),
                None if is_list => own.push((name, value)),
                None => {}
            }
        }
    }
}

/// The sum of two numbers, with the decimals of the first. Anything else stays as it is.
fn sum(first: &str, second: &str) -> String {
    let decimals = first.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    match (first.parse::<u64>(), second.parse::<u64>(), first.parse::<f64>(), second.parse::<f64>())
    {
        (Ok(first), Ok(second), ..) => first.saturating_add(second).to_string(),
        (_, _, Ok(first), Ok(second)) => format!("{:.decimals$}", first + second),
        _ => first.into(),
    }
}

/// Adds two values of the form `keys=1,expires=0`.
fn add_parts(first: &str, second: &str) -> String {
    let parts = |text| str::split(text, ',').filter_map(|part: &str| part.split_once('='));
    let get = |text, name: &str| {
        parts(text).find(|(known, _)| *known == name).map_or("0", |(_, value)| value)
    };
    let number = |text, name: &str| get(text, name).parse::<f64>().unwrap_or(0.0);
    let mean = |name: &str, weight: &str| {
        let [total, count] = [first, second].iter().fold([0.0; 2], |[total, count], text| {
            [total + number(text, name) * number(text, weight), count + number(text, weight)]
        });
        total / count.max(1.0)
    };
    let part = |(name, value): (&str, &str)| match name {
        "avg_ttl" => format!("{name}={:.0}", mean(name, "expires")),
        "usec_per_call" => format!("{name}={:.2}", mean(name, "calls")),
        _ => format!("{name}={}", sum(value, get(second, name))),
    };
    parts(first).map(part).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(lines: &str) -> Vec<u8> {
        let text = lines.replace(';', "\r\n");
        format!("${}\r\n{text}\r\n", text.len()).into_bytes()
    }

    #[test]
    fn counters_are_added_and_descriptions_are_those_of_the_first_shard() {
        let first = reply(
            "# Server;redis_mode:cluster;tcp_port:1;;\
             # Memory;used_memory:1024;used_memory_human:1.00K;\
             maxmemory:5;maxmemory_policy:noeviction;used_cpu_sys:0.250;;\
             # Keyspace;db0:keys=3,expires=1,avg_ttl=10;",
        );
        let second = reply(
            "# Server;redis_mode:cluster;tcp_port:2;;\
             # Memory;used_memory:512;used_memory_human:512B;\
             maxmemory:0;maxmemory_policy:noeviction;used_cpu_sys:1.000;;\
             # Keyspace;db0:keys=4,expires=3,avg_ttl=50;db1:keys=1,expires=0,avg_ttl=0;",
        );
        let totals = reply(
            "# Server;redis_mode:standalone;tcp_port:1;;\
             # Memory;used_memory:1536;used_memory_human:1.50K;\
             maxmemory:0;maxmemory_policy:noeviction;used_cpu_sys:1.250;;\
             # Keyspace;db0:keys=7,expires=4,avg_ttl=40;db1:keys=1,expires=0,avg_ttl=0;",
        );
        assert_eq!(combine(&[&first, &second]), Some(totals));
    }

    #[test]
    fn one_server_is_described_as_standalone() {
        let verbatim = b"=43\r\ntxt:redis_mode:cluster\r\ncluster_enabled:1\r\n\r\n";
        let expected = b"=46\r\ntxt:redis_mode:standalone\r\ncluster_enabled:0\r\n\r\n";
        assert_eq!(combine(&[verbatim]), Some(expected.to_vec()));
    }
}
