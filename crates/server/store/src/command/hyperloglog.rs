//! PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST.

use super::args::{is, text};
use super::{Context, Data, Expired, Handler, Request, finish};
use crate::events::Event;
use crate::hyperloglog::{self, EMPTY, Error, HyperLogLog, REGISTERS, Registers, Storage};
use crate::simd::Simd;
use crate::string;
use crate::table::Edit;
use crate::value::{BigString, Kind, NewEntryValue, View};
use std::ops::Range;
use wire::command::CommandId;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Pfadd, |cx, request| finish(pfadd(cx, request), cx)),
    (CommandId::Pfcount, |cx, request| finish(pfcount(cx, request), cx)),
    (CommandId::Pfdebug, |cx, request| finish(pfdebug(cx, request), cx)),
    (CommandId::Pfmerge, |cx, request| finish(pfmerge(cx, request), cx)),
    (CommandId::Pfselftest, pfselftest),
];

impl From<Error> for &'static str {
    fn from(error: Error) -> Self {
        match error {
            Error::NotHyperLogLog => "WRONGTYPE Key is not a valid HyperLogLog string value.",
            Error::Corrupt => "INVALIDOBJ Corrupted HLL object detected",
        }
    }
}

fn pfadd(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let (key, sparse_max) = (request.arg(1), sparse_max(&cx.data));
    let mut stored = Stored::open(cx.data.edit(request.hash, key))?;
    let new = stored.0.has_added();
    let (mut changes, mut failure) = (u64::from(new), None);
    for (index, element) in request.args.iter().enumerate().skip(2) {
        match hyperloglog::add(&mut stored, element, sparse_max) {
            Ok(changed) => changes += u64::from(changed),
            Err(error) => {
                failure = Some((index, error));
                break;
            }
        }
    }
    if new {
        hyperloglog::invalidate_cache(&mut stored);
    }
    if changes > 0 {
        match failure {
            None => cx.data.effects.verbatim(changes),
            // The earlier elements stay added, and must not fail on a replica.
            Some((index, _)) => {
                let args = [&[&b"PFADD"[..]], &request.args[1..index]].concat();
                cx.data.effects.command(changes, &args);
            }
        }
        cx.data.notify_write(Event::PFADD, key, new);
    }
    if let Some((_, error)) = failure {
        return Err(error.into());
    }
    cx.reply.integer(i64::from(changes > 0));
    Ok(())
}

fn pfcount(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let count = if request.args.len() == 2 {
        count_one(&mut cx.data, request)?
    } else {
        let mut registers = [0; REGISTERS];
        merge(&mut cx.data, &request.args[1..], &mut registers)?;
        hyperloglog::estimate(&registers)
    };
    cx.reply.integer(count as i64);
    Ok(())
}

/// Returns the cardinality of one key. Refreshing its cache changes the string, so the command is
/// then propagated.
fn count_one(data: &mut Data<'_>, request: &Request<'_>) -> Result<u64, &'static str> {
    let (key, simd) = (request.arg(1), simd(data));
    let Some(entry) = data.read(request.hash, key) else { return Ok(0) };
    let value = parse(entry.view())?;
    if let Some(count) = value.cached() {
        return Ok(count);
    }
    let count = value.count(simd)?;
    if data.expired == Expired::Hide && data.counters.is_exact_copy {
        // A client's read must not make such a replica differ from its primary.
        return Ok(count);
    }
    hyperloglog::set_cache(&mut Stored(data.keyspace.edit(data.db_slot, request.hash, key)), count);
    data.effects.verbatim(1);
    data.notify(Event::MODIFIED, key);
    Ok(count)
}

fn pfmerge(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let (key, simd, sparse_max) = (request.arg(1), simd(&cx.data), sparse_max(&cx.data));
    let mut registers = [0; REGISTERS];
    let any_dense = merge(&mut cx.data, &request.args[1..], &mut registers)?;
    let mut stored = Stored::open(cx.data.edit(request.hash, key))?;
    if any_dense {
        hyperloglog::store_dense(&mut stored, &registers, simd);
    } else {
        hyperloglog::raise_all(&mut stored, &registers, sparse_max)?;
    }
    hyperloglog::invalidate_cache(&mut stored);
    let new = stored.0.has_added();
    cx.data.effects.verbatim(1);
    cx.data.notify_write(Event::PFADD, key, new);
    cx.reply.ok();
    Ok(())
}

/// Merges the keys into `registers`, and returns whether any of them is dense.
fn merge(
    data: &mut Data<'_>,
    keys: &[&[u8]],
    registers: &mut Registers,
) -> Result<bool, &'static str> {
    let (simd, mut any_dense) = (simd(data), false);
    for key in keys {
        if let Some(entry) = data.read(data.keyspace.hash(key), key) {
            let value = parse(entry.view())?;
            any_dense |= value.is_dense();
            value.merge_into(registers, simd)?;
        }
    }
    Ok(any_dense)
}

fn pfdebug(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let (subcommand, key) = (request.arg(1), request.arg(2));
    if is(subcommand, "simd") {
        return switch_simd(cx, key);
    }
    let simd = simd(&cx.data);
    let edit = cx.data.edit_existing(cx.data.keyspace.hash(key), key);
    let mut stored = Stored::open(edit.ok_or("ERR The specified key does not exist")?)?;
    let value = HyperLogLog::new(stored.bytes(), stored.bytes().len())?;
    let mut converts = !value.is_dense();
    if is(subcommand, "getreg") {
        let registers = value.registers(simd)?;
        cx.reply.array(REGISTERS);
        for register in &registers {
            cx.reply.integer(i64::from(*register));
        }
    } else if is(subcommand, "todense") {
        value.registers(simd)?;
        cx.reply.integer(i64::from(converts));
    } else {
        converts = false;
        if is(subcommand, "decode") {
            let runs = value.describe_runs().ok_or("ERR HLL encoding is not sparse")?;
            cx.reply.bulk(runs.as_bytes());
        } else if is(subcommand, "encoding") {
            cx.reply.simple(if value.is_dense() { "dense" } else { "sparse" });
        } else {
            cx.reply.error_bytes(&[b"ERR Unknown PFDEBUG subcommand '", subcommand, b"'"].concat());
        }
    }
    if converts {
        hyperloglog::to_dense(&mut stored)?;
        cx.data.effects.verbatim(1);
        cx.data.notify(Event::MODIFIED, key);
    }
    Ok(())
}

fn switch_simd(cx: &mut Context<'_>, word: &[u8]) -> Result<(), &'static str> {
    if !is(word, "on") && !is(word, "off") {
        return Err("ERR Argument must be ON or OFF");
    }
    cx.data.counters.hll_portable = is(word, "off");
    cx.reply.simple(if simd(&cx.data) == Simd::PORTABLE { "disabled" } else { "enabled" });
    Ok(())
}

fn pfselftest(cx: &mut Context<'_>, _request: &Request<'_>) {
    match hyperloglog::self_test(simd(&cx.data), sparse_max(&cx.data)) {
        Ok(()) => cx.reply.ok(),
        Err(failure) => cx.reply.error(&format!("ERR TESTFAILED {failure}")),
    }
}

fn simd(data: &Data<'_>) -> Simd {
    if data.counters.hll_portable { Simd::PORTABLE } else { Simd::detect() }
}

fn sparse_max(data: &Data<'_>) -> usize {
    usize::try_from(data.thresholds.hll_sparse_bytes).unwrap_or(usize::MAX)
}

#[inline]
fn parse(view: View<'_>) -> Result<HyperLogLog<'_>, &'static str> {
    if view.kind() != Kind::String {
        return Err(text::WRONG_TYPE);
    }
    Ok(HyperLogLog::new(first_run(view), view.string_len())?)
}

/// Returns a string's leading contiguous bytes; none for an integer.
#[inline]
fn first_run(view: View<'_>) -> &[u8] {
    match view {
        View::Bytes(bytes) => bytes,
        View::Big(BigString::Shared(bytes)) => bytes,
        View::Big(BigString::Paged(pages)) => pages.pages().first().map_or(&[], |p| p.as_slice()),
        _ => &[],
    }
}

/// A key that holds a HyperLogLog.
struct Stored<'t, 'k>(Edit<'t, 'k>);

impl<'t, 'k> Stored<'t, 'k> {
    /// Checks the key's header, or creates the key.
    #[inline]
    fn open(mut edit: Edit<'t, 'k>) -> Result<Self, &'static str> {
        match edit.entry() {
            Some(entry) => drop(parse(entry.view())?),
            None => edit.put(NewEntryValue::Raw(&EMPTY), None),
        }
        Ok(Stored(edit))
    }
}

impl Storage for Stored<'_, '_> {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self.0.entry().map_or(&[], |entry| first_run(entry.view()))
    }

    fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        string::splice(&mut self.0, range, with);
    }

    fn change_dense(&mut self, change: impl FnOnce(&mut [u8])) {
        let changed = self.0.change_big(|big| change(big.first_run_mut()));
        changed.expect("the dense encoding is too long to be inline");
    }
}
