//! `--stat`: prints server statistics continuously.

use super::latency::{call_with_reconnect, flush};
use super::options::Options;
use super::session::Session;
use client::info::Info;
use std::thread::sleep;
use std::time::Duration;
use wire::value::Value;

/// Prints what INFO says, until the user ends it.
pub(super) fn watch(session: &mut Session, options: &Options) -> Result<(), String> {
    let pause = options.interval.unwrap_or(Duration::from_secs(1));
    let mut requests = None;
    for number in 0u64.. {
        let info = match call_with_reconnect(session, &[b"INFO"]) {
            Value::Error(text) => return Err(format!("ERROR: {}", String::from_utf8_lossy(&text))),
            reply => String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned(),
        };
        if number % 20 == 0 {
            println!(
                "------- data ------ --------------------- load -------------------- - child -"
            );
            println!(
                "keys       mem      clients blocked requests            connections          "
            );
        }
        println!("{}", line(&Info(info), &mut requests));
        flush();
        sleep(pause);
    }
    Ok(())
}

fn line(info: &Info, requests: &mut Option<i64>) -> String {
    let field =
        |name| info.field(name).and_then(|text| text.trim().parse::<i64>().ok()).unwrap_or(0);
    let total = field("total_commands_processed");
    let new = total - requests.unwrap_or(total);
    *requests = Some(total);
    let child =
        match (field("rdb_bgsave_in_progress"), field("aof_rewrite_in_progress"), field("loading"))
        {
            (1, 0, 0) => "SAVE",
            (0, 1, 0) => "AOF",
            (1, 1, 0) => "SAVE+AOF",
            (0, 0, 1) => "LOAD",
            _ => "",
        };
    format!(
        "{:<11}{:<8} {:<8}{:<8}{:<19} {:<12}{child}",
        info.databases().map(|database| database.keys).sum::<u64>(),
        human(field("used_memory")),
        field("connected_clients"),
        field("blocked_clients"),
        format!("{total} (+{new})"),
        field("total_connections_received"),
    )
}

/// A size as people read it: `1.00M`.
fn human(bytes: i64) -> String {
    let (mut size, mut units) = (bytes as f64, "KMGT".chars());
    let mut unit = None;
    while size >= 1024.0
        && let Some(next) = units.next()
    {
        (size, unit) = (size / 1024.0, Some(next));
    }
    unit.map_or_else(|| format!("{bytes}B"), |unit| format!("{size:.2}{unit}"))
}
