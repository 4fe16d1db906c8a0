//! Finds the commands of a single server that can get CROSSSLOT in a cluster.

use crate::report::{Check, Report, Severity};
use client::info::{Info, number};
use client::{Address, Connector, Endpoint};

/// The commands with several keys that a proxy cannot split by slot.
const NEEDS_ONE_SLOT: &str = "bitop blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin \
    copy eval eval_ro evalsha evalsha_ro exec fcall fcall_ro geosearchstore lcs lmove lmpop msetex \
    msetnx pfmerge rename renamenx rpoplpush sdiff sdiffstore sinter sintercard sinterstore smove \
    sort sunion sunionstore watch xread xreadgroup zdiff zdiffstore zinter zintercard zinterstore \
    zmpop zrangestore zunion zunionstore";

pub(crate) fn check(connector: &Connector, primary: &Address, report: &mut Report) {
    let node = Endpoint::from(primary).to_string();
    let info = match connector.query_text(primary, &["INFO", "commandstats"]) {
        Ok(text) => Info(text),
        Err(error) => {
            report.add(&node, Check::Commands.failed("INFO", &error));
            return;
        }
    };
    for name in NEEDS_ONE_SLOT.split_whitespace() {
        let statistics = info.field(&format!("cmdstat_{name}"));
        if let Some(calls @ 1..) = statistics.map(|line| number(line, "calls")) {
            let finding = Check::Commands.finding(
                Severity::Blocker,
                name.to_ascii_uppercase(),
                "gets CROSSSLOT in a cluster if its keys are in several slots",
                "Give the keys of each call one hash tag, or migrate to a replica set.",
            );
            report.add(&node, finding).count += calls;
        }
    }
}
