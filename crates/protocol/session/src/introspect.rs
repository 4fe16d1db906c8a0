//! COMMAND and its subcommands, and the generated HELP of container commands.

use crate::connection::{Handled, Mode};
use wire::command::arguments::Argument;
use wire::command::category;
use wire::command::keys::{Begin, Find, uses};
use wire::command::{self, Command, CommandId, KeyPositions, KeySpec, flag};
use wire::glob;
use wire::reply::Reply;

/// Runs COMMAND, its subcommands or HELP. Only implemented commands are shown.
pub fn command(id: CommandId, args: &[&[u8]], mode: Mode, reply: &mut Reply<'_>) -> Handled {
    let names = args.get(2..).unwrap_or_default();
    match id {
        CommandId::Command => list_infos(built(mode), mode, reply),
        CommandId::CommandCount => reply.integer(built(mode).count() as i64),
        CommandId::CommandList => list(names, mode, reply),
        CommandId::CommandInfo if names.is_empty() => list_infos(built(mode), mode, reply),
        CommandId::CommandInfo => {
            reply.array(names.len());
            for name in names {
                match find(name, mode) {
                    Some(spec) => info(spec, mode, reply),
                    None => reply.null(),
                }
            }
        }
        CommandId::CommandDocs => all_docs(names, mode, reply),
        CommandId::CommandGetkeys => match keys_of(names, mode) {
            Ok(keys) => {
                reply.array(keys.len());
                for key in &keys {
                    reply.bulk(names[key.index]);
                }
            }
            Err(error) => reply.error(error),
        },
        CommandId::CommandGetkeysandflags => match keys_of(names, mode) {
            Ok(keys) => {
                reply.array(keys.len());
                for key in keys {
                    reply.array(2);
                    reply.bulk(names[key.index]);
                    use_names(key.uses, reply);
                }
            }
            Err(error) => reply.error(error),
        },
        id => return help(id, mode, reply),
    }
    Handled::Yes
}

/// Writes a container command's HELP from the command table.
fn help(id: CommandId, mode: Mode, reply: &mut Reply<'_>) -> Handled {
    let spec = command::get(id);
    let Some(parent) = spec.parent.map(command::get).filter(|_| spec.name == "help") else {
        return Handled::No;
    };
    let name = parent.name.to_ascii_uppercase();
    let rows: Vec<&Command> =
        subcommands(parent, mode).filter(|spec| spec.name != "help").collect();
    reply.array(1 + 2 * rows.len() + 2);
    reply.simple(&format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for spec in rows {
        reply.simple(&spec.name.to_ascii_uppercase());
        reply.simple(&format!("    {}", spec.summary));
    }
    reply.simple("HELP");
    reply.simple("    Prints this help.");
    Handled::Yes
}

/// Whether a server of this kind has a command.
pub fn exists(spec: &Command, mode: Mode) -> bool {
    match mode {
        // Sentinel-only commands are not marked as implemented, because data nodes lack them.
        Mode::Sentinel => {
            let own = spec.flags.has(flag::ONLY_SENTINEL);
            own || spec.implemented && spec.flags.has(flag::SENTINEL)
        }
        _ => spec.implemented,
    }
}

fn built(mode: Mode) -> impl Iterator<Item = &'static Command> {
    command::all().iter().filter(move |spec| exists(spec, mode) && spec.parent.is_none())
}

fn subcommands(spec: &Command, mode: Mode) -> impl Iterator<Item = &'static Command> {
    spec.subcommands.iter().map(|id| command::get(*id)).filter(move |spec| exists(spec, mode))
}

/// A command by its name, or a subcommand by `command|subcommand`.
fn find(name: &[u8], mode: Mode) -> Option<&'static Command> {
    let mut words = name.splitn(2, |byte| *byte == b'|');
    let spec = command::lookup(words.next()?).filter(|spec| exists(spec, mode))?;
    match words.next() {
        None => Some(spec),
        Some(sub) => command::lookup_sub(spec, sub).filter(|spec| exists(spec, mode)),
    }
}

/// COMMAND LIST: all names, those of subcommands too, or those that a filter lets through.
fn list(words: &[&[u8]], mode: Mode, reply: &mut Reply<'_>) {
    let name = |spec: &Command| spec.full_name().to_string();
    let takes: &dyn Fn(&Command) -> bool = match words {
        [] => &|_| true,
        [filter, by, value] if filter.eq_ignore_ascii_case(b"filterby") => {
            match by.to_ascii_lowercase().as_slice() {
                // There are no modules.
                b"module" => &|_| false,
                b"aclcat" => {
                    &|spec| category::by_name(value).is_some_and(|bit| spec.categories.has(bit))
                }
                b"pattern" => &|spec| glob::matches_ignoring_case(value, name(spec).as_bytes()),
                _ => return reply.error("ERR syntax error"),
            }
        }
        _ => return reply.error("ERR syntax error"),
    };
    let rows = built(mode).flat_map(|spec| std::iter::once(spec).chain(subcommands(spec, mode)));
    let names: Vec<String> = rows.filter(|spec| takes(spec)).map(name).collect();
    reply.bulks(names.iter());
}

fn list_infos(rows: impl Iterator<Item = &'static Command>, mode: Mode, reply: &mut Reply<'_>) {
    let rows: Vec<_> = rows.collect();
    reply.array(rows.len());
    for spec in rows {
        info(spec, mode, reply);
    }
}

fn info(row: &Command, mode: Mode, reply: &mut Reply<'_>) {
    reply.array(10);
    reply.bulk(row.full_name().to_string().as_bytes());
    reply.integer(i64::from(row.arity));
    let flags: Vec<_> = row.flags.names().collect();
    reply.set(flags.len());
    for name in &flags {
        reply.simple(name);
    }
    let (first, last, step) = row.legacy_keys;
    for n in [first, last, step] {
        reply.integer(i64::from(n));
    }
    let categories: Vec<_> = row.categories.names().collect();
    reply.set(categories.len());
    for name in &categories {
        reply.simple(&format!("@{name}"));
    }
    reply.bulks(row.tips.iter());
    reply.array(row.keys.len());
    row.keys.iter().for_each(|spec| key_spec(spec, reply));
    list_infos(subcommands(row, mode), mode, reply);
}

fn use_names(bits: u16, reply: &mut Reply<'_>) {
    let named = || uses::NAMES.iter().enumerate().filter(|(bit, _)| bits & 1 << bit != 0);
    reply.set(named().count());
    named().for_each(|(_, name)| reply.simple(name));
}

/// Writes a key specification for COMMAND INFO.
fn key_spec(spec: &KeySpec, reply: &mut Reply<'_>) {
    reply.map(3);
    reply.bulk(b"flags");
    use_names(spec.uses, reply);
    reply.bulk(b"begin_search");
    match spec.begin {
        Begin::Index(index) => typed("index", &[("index", index)], None, reply),
        Begin::Keyword(word, from) => {
            typed("keyword", &[("startfrom", from)], Some(("keyword", word)), reply);
        }
        Begin::Unknown => typed("unknown", &[], None, reply),
    }
    reply.bulk(b"find_keys");
    match spec.find {
        Find::Range(last, step, limit) => {
            typed("range", &[("lastkey", last), ("keystep", step), ("limit", limit)], None, reply);
        }
        Find::Count(at, first, step) => {
            let numbers = [("keynumidx", at), ("firstkey", first), ("keystep", step)];
            typed("keynum", &numbers, None, reply);
        }
        Find::Unknown => typed("unknown", &[], None, reply),
    }
}

/// Writes one step of a key specification: its type, an optional keyword and its numbers.
fn typed(kind: &str, numbers: &[(&str, i16)], word: Option<(&str, &str)>, reply: &mut Reply<'_>) {
    reply.map(2);
    reply.field("type").bulk(kind.as_bytes());
    reply.field("spec").map(numbers.len() + usize::from(word.is_some()));
    if let Some((name, word)) = word {
        reply.field(name).bulk(word.as_bytes());
    }
    for (name, number) in numbers {
        reply.field(name).integer(i64::from(*number));
    }
}

fn all_docs(names: &[&[u8]], mode: Mode, reply: &mut Reply<'_>) {
    let rows: Vec<&Command> = if names.is_empty() {
        built(mode).collect()
    } else {
        names.iter().filter_map(|name| find(name, mode)).collect()
    };
    reply.map(rows.len());
    for spec in &rows {
        docs(spec, mode, reply);
    }
}

fn docs(spec: &Command, mode: Mode, reply: &mut Reply<'_>) {
    let subcommands: Vec<&Command> = subcommands(spec, mode).collect();
    let texts = [
        ("summary", spec.summary),
        ("since", spec.since),
        ("group", spec.group.name()),
        ("complexity", spec.complexity),
    ];
    let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
    let marks = [(spec.deprecated.is_some(), "deprecated"), (spec.system, "syscmd")];
    let marks: Vec<&str> = marks.iter().filter(|(is, _)| *is).map(|(_, mark)| *mark).collect();
    let arguments = spec.arguments();
    let fields = texts.clone().count()
        + usize::from(!arguments.is_empty())
        + usize::from(!marks.is_empty())
        + usize::from(spec.deprecated.is_some())
        + usize::from(!subcommands.is_empty());
    reply.bulk(spec.full_name().to_string().as_bytes());
    reply.map(fields);
    for (field, text) in texts {
        reply.field(field).bulk(text.as_bytes());
    }
    if !marks.is_empty() {
        reply.field("doc_flags").set(marks.len());
        for mark in &marks {
            reply.simple(mark);
        }
    }
    if let Some(since) = spec.deprecated {
        reply.field("deprecated_since").bulk(since.as_bytes());
    }
    if !arguments.is_empty() {
        reply.bulk(b"arguments");
        list_arguments(&arguments, reply);
    }
    if !subcommands.is_empty() {
        reply.field("subcommands").map(subcommands.len());
        for spec in &subcommands {
            docs(spec, mode, reply);
        }
    }
}

fn list_arguments(arguments: &[Argument], reply: &mut Reply<'_>) {
    reply.array(arguments.len());
    for argument in arguments {
        let Argument { name, kind, keys, token, since, until, flags, parts } = argument;
        let texts = [("token", token), ("since", since), ("deprecated_since", until)];
        let texts = texts.into_iter().filter_map(|(field, text)| Some((field, (*text)?)));
        let lists = usize::from(!flags.is_empty()) + usize::from(!parts.is_empty());
        reply.map(2 + usize::from(keys.is_some()) + texts.clone().count() + lists);
        reply.field("name").bulk(name.as_bytes());
        reply.field("type").bulk(kind.as_bytes());
        if let Some(keys) = keys {
            reply.field("key_spec_index").integer(*keys);
        }
        for (field, text) in texts {
            reply.field(field).bulk(text.as_bytes());
        }
        if !flags.is_empty() {
            reply.field("flags").set(flags.len());
            for flag in flags {
                reply.simple(flag);
            }
        }
        if !parts.is_empty() {
            reply.bulk(b"arguments");
            list_arguments(parts, reply);
        }
    }
}

/// The keys of a request, or the error reply.
fn keys_of(args: &[&[u8]], mode: Mode) -> Result<KeyPositions, &'static str> {
    let spec = command::lookup(args[0]).filter(|spec| exists(spec, mode));
    let spec = match (spec, args.get(1)) {
        (Some(spec), Some(word)) if !spec.subcommands.is_empty() => {
            command::lookup_sub(spec, word).filter(|spec| exists(spec, mode))
        }
        (spec, _) => spec,
    };
    let spec = spec.ok_or("ERR Invalid command specified")?;
    if spec.keys.is_empty() {
        return Err("ERR The command has no key arguments");
    }
    if !spec.accepts(args.len()) {
        return Err("ERR Invalid number of arguments specified for command");
    }
    let keys = command::key_positions(spec, args);
    if keys.is_empty() && !spec.flags.has(flag::NO_MANDATORY_KEYS) {
        return Err("ERR Invalid arguments specified for command");
    }
    Ok(keys)
}
