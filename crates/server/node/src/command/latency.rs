//! The LATENCY command.

use crate::node::Node;
use crate::request::RequestContext;
use crate::statistics::{latency_doctor, latency_graph};
use session::Session;
use wire::command::CommandId;
use wire::reply::Reply;

const HELP: &[&str] = &[
    "LATENCY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "DOCTOR",
    "    Return a latency analysis with advice.",
    "GRAPH <event>",
    "    Draw a graph of an event's latest latency samples.",
    "HISTOGRAM [COMMAND ...]",
    "    Show the latency distribution of commands, in microseconds.",
    "HISTORY <event>",
    "    Show an event's latest latency samples.",
    "LATEST",
    "    Show the latest latency sample of each event.",
    "RESET [<event> ...]",
    "    Reset the latency samples of these events, or of all.",
    "HELP",
    "    Print this help.",
];

impl Node {
    /// LATENCY.
    pub(super) fn latency_command(
        &mut self,
        id: CommandId,
        session: &Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let now = cx.now.wall.secs();
        let latency = &mut self.statistics.latency;
        match id {
            CommandId::LatencyHistogram => self.statistics.histograms(&args[2..], &mut reply),
            CommandId::LatencyHistory => latency.history(args[2], &mut reply),
            CommandId::LatencyLatest => latency.latest(&mut reply),
            CommandId::LatencyReset => reply.integer(latency.reset(&args[2..]) as i64),
            CommandId::LatencyGraph => match latency.find(args[2]) {
                Some((event, series)) => {
                    reply.verbatim(*b"txt", latency_graph(event, series, now).as_bytes());
                }
                None => reply.error(&format!(
                    "ERR No samples available for event '{}'",
                    String::from_utf8_lossy(args[2])
                )),
            },
            CommandId::LatencyDoctor => {
                let text = latency_doctor(latency, self.config.latency.monitor_threshold, now);
                reply.verbatim(*b"txt", text.as_bytes());
            }
            _ => {
                reply.array(HELP.len());
                for line in HELP {
                    reply.simple(line);
                }
            }
        }
    }
}
