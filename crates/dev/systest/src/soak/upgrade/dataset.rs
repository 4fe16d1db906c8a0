//! The data of the upgrade test: every type of the release, in small and large encodings.

use super::setup::UpgradeSetup;
use crate::soak::compare::{self, Content, check_equal};
use anyhow::{Context, Result, ensure};
use std::ops::Range;
use testkit::Server;
use testkit::client::request;
use testkit::connection::text;
use wire::value::Value;

/// The number of hash tags. Each has one key of every type.
const TAGS: u32 = 400;
/// The prefix of the keys of `holdfast check`.
const COUNTER: &str = "holdfast:check:";
const LIBRARY: &str = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

/// Writes the data, so that half of it is in the base file of every AOF and half in commands.
pub(super) fn populate(setup: &UpgradeSetup) -> Result<()> {
    write(setup, 0..TAGS / 2)?;
    for shard in setup.wait_until_healthy()? {
        let mut primary = setup.servers[shard.primary].connect()?;
        primary.write_bytes(&request(&["FUNCTION", "LOAD", LIBRARY]))?;
        ensure!(text(&primary.reply()?) == "lib", "FUNCTION LOAD failed");
    }
    setup.wait_for_replication()?;
    for server in &setup.servers {
        server.query("BGREWRITEAOF")?;
        server.try_wait_for_info("aof_rewrite_scheduled", "0")?;
        server.try_wait_for_info("aof_rewrite_in_progress", "0")?;
    }
    write(setup, TAGS / 2..TAGS)
}

fn write(setup: &UpgradeSetup, tags: Range<u32>) -> Result<()> {
    for shard in setup.wait_until_healthy()? {
        let mut primary = setup.servers[shard.primary].connect()?;
        for tag in tags.clone() {
            if !setup.kind.is_cluster() {
                primary.query(&format!("SELECT {}", tag % 2))?;
            }
            // Another shard has this tag.
            if primary.ask(&format!("EXISTS {{{tag}}}"))?.starts_with("-MOVED") {
                continue;
            }
            for reply in primary.pipeline(&commands(tag))? {
                ensure!(!matches!(reply, Value::Error(_)), "tag {tag}: {}", text(&reply));
            }
        }
    }
    Ok(())
}

/// The commands that create the keys of a tag.
fn commands(tag: u32) -> Vec<String> {
    let len = if tag % 100 < 2 { 1000 } else { 1 + tag % 5 };
    let each = |element: &str| {
        (0..len).map(|n| element.replace('#', &n.to_string())).collect::<Vec<_>>().join(" ")
    };
    let mut lines = vec![
        format!("SET string:{{{tag}}} {} EX 86400", "text".repeat(len as usize * 10)),
        format!("INCRBY string:integer:{{{tag}}} {tag}"),
        format!("RPUSH list:{{{tag}}} {}", each("element# #")),
        format!("SADD set:{{{tag}}} {}", each("member#")),
        format!("SADD set:integers:{{{tag}}} {}", each("#")),
        format!("HSET hash:{{{tag}}} {}", each("field# value#")),
        format!("EXPIRE hash:{{{tag}}} 86400"),
        format!("ZADD zset:{{{tag}}} {}", each("#.5 member#")),
    ];
    lines.extend((0..=len).map(|n| format!("XADD stream:{{{tag}}} 1-{n} field {n}")));
    lines.push(format!("XGROUP CREATE stream:{{{tag}}} group 0"));
    lines.push(format!("XREADGROUP GROUP group consumer COUNT 1 STREAMS stream:{{{tag}}} >"));
    lines
}

/// Reads the data of all primaries, and checks that each replica has the same as its primary.
pub(super) fn read(setup: &UpgradeSetup) -> Result<Content> {
    let mut all = Content::new();
    for (number, shard) in setup.wait_for_replication()?.iter().enumerate() {
        let content = |server| read_server(&setup.servers[server], number);
        let primary = content(shard.primary)?;
        for replica in &shard.replicas {
            let port = setup.servers[*replica].port;
            check_equal(&primary, &content(*replica)?)
                .with_context(|| format!("replica {port}"))?;
        }
        all.extend(primary.into_iter().filter(|((_, key), _)| !key.starts_with(COUNTER)));
    }
    Ok(all)
}

/// The function libraries count as a key.
fn read_server(server: &Server, shard: usize) -> Result<Content> {
    let mut connection = server.connect()?;
    let mut content = compare::content(&mut connection)?;
    let libraries = connection.show("FUNCTION LIST WITHCODE")?;
    content.insert((0, format!("functions of shard {shard}")), vec![libraries]);
    Ok(content)
}
