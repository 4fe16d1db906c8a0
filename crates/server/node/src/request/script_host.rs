//! The server side of `redis.call`: admits and runs the commands of a script.

use super::admit;
use super::{Call, RequestContext};
use crate::clustering::{RouteError, common_slot};
use crate::memory::QueueEffect;
use crate::node::Node;
use crate::scripting::{ScriptRun, StopCause};
use machine::{Level, Now, Out, Span, UnixMicros};
use script::{Host, Pace, Propagation};
use session::acl::Context;
use session::{Session, gate};
use store::access::AccessClock;
use store::command::Request;
use wire::command::{Command, CommandId, flag};
use wire::reply::{Protocol, Reply};

const NOT_LOCAL: &str = "ERR Script attempted to access a non local key in a cluster node";

/// A guarded script yields after this time, however few steps it has taken.
const MAX_SLICE: Span = Span::millis(4);

/// The script engine's interface to the node, for one run of a client's script.
pub(super) struct ScriptHost<'c> {
    node: &'c mut Node,
    session: &'c mut Session,
    run: &'c mut ScriptRun,
    out: &'c mut Out,
    now: Now,
    /// The wall clock at the start of this time slice.
    wall: UnixMicros,
    stamp: AccessClock,
    /// The stopwatch at the start of this time slice.
    began: u64,
}

impl<'c> ScriptHost<'c> {
    pub(super) fn new(
        node: &'c mut Node,
        session: &'c mut Session,
        run: &'c mut ScriptRun,
        (out, (now, stamp)): (&'c mut Out, (Now, AccessClock)),
    ) -> Self {
        // Key expiry sees a frozen clock during a script, but leases still expire.
        let (wall, now) = (now.wall, Now { wall: run.began.wall, ..now });
        let began = out.ticks();
        ScriptHost { node, session, run, out, now, wall, stamp, began }
    }

    /// Checks whether a command may run, in Redis's order.
    fn admit(&mut self, spec: &'static Command, call: &Call<'_>) -> Result<(), String> {
        let args = call.request.args;
        if let Some(cause) = self.node.scripting.guard().stop_cause() {
            return Err(cause.to_string());
        }
        if !spec.accepts(args.len()) {
            return Err("ERR Wrong number of args calling Redis command from script".into());
        }
        if spec.flags.has(flag::NOSCRIPT) && !self.node.switches.all_in_scripts {
            return Err("ERR This Redis command is not allowed from script".into());
        }
        let demands = self.node.specs[spec.id as usize].demands;
        if self.node.active_gates & demands & gate::FRESH != 0 {
            return Err("ERR Can not execute the command on a stale replica".into());
        }
        if let Err(denial) =
            self.node.authorize_nested(spec, args, self.session, Context::Lua, self.now, &*self.out)
        {
            let why = denial.message(self.session.user(), spec);
            return Err(format!("ERR ACL failure in script: {why}"));
        }
        let writes = spec.flags.has(flag::WRITE);
        if self.run.rules.read_only && (writes || spec.flags.has(flag::MAY_REPLICATE)) {
            return Err("ERR Write commands are not allowed from read-only scripts.".into());
        }
        if writes && !self.run.wrote {
            let reasons = self.node.reasons();
            let demands = demands & gate::WRITE;
            let closed = self.node.active_gates;
            if let Some(error) = admit::refusal(self.session, closed, demands, reasons) {
                return Err(self.node.rejection(spec, error).report_to(self.session).into());
            }
        }
        if self.run.rules.oom
            && !self.run.wrote
            && spec.flags.has(flag::DENYOOM)
            && !self.node.fits_in_reserve(QueueEffect::of(spec), self.out)
        {
            return Err("OOM command not allowed when used memory > 'maxmemory'.".into());
        }
        self.run.wrote |= writes;
        let guard = self.node.scripting.guard_mut();
        if guard.is_on() {
            guard.held_mut().add(spec, args, call.request.hash, &self.node.data.keyspace);
        }
        self.route(spec, call)
    }

    /// In cluster mode, checks that this node serves the command's keys.
    fn route(&mut self, spec: &'static Command, call: &Call<'_>) -> Result<(), String> {
        let demands = self.node.specs[spec.id as usize].demands;
        let Some(clustering) = self.node.clustering.as_ref().filter(|_| demands & gate::KEYS != 0)
        else {
            return Ok(());
        };
        let (args, here) = (call.request.args, self.node.routing_context(self.now));
        let routed = clustering.route(spec, args, call.slot, self.session, &here);
        routed.map_err(|refusal| match refusal {
            RouteError::DownForWrites => {
                "ERR Script attempted to execute a write command while the cluster is down and \
                 readonly"
            }
            RouteError::Down | RouteError::NotServed => {
                "ERR Script attempted to execute a command while the cluster is down"
            }
            _ => NOT_LOCAL,
        })?;
        let slot = common_slot(spec, args).ok().flatten();
        if slot.is_some_and(|slot| self.node.slot_pause.is_closed(slot)) {
            return Err(NOT_LOCAL.into());
        }
        if let Some(slot) = slot.filter(|_| self.run.rules.one_slot)
            && *self.run.slot.get_or_insert(slot) != slot
        {
            return Err(
                "ERR Script attempted to access keys that do not hash to the same slot".into()
            );
        }
        Ok(())
    }
}

impl Host for ScriptHost<'_> {
    fn call(&mut self, args: &[&[u8]], reply: &mut Vec<u8>) {
        let looked = self.node.look_up(self.session.db, args);
        let Some((call, renamed)) = looked else {
            let text = "ERR Unknown Redis command called from script";
            Reply::new(reply, self.session.protocol).error(text);
            return self.node.statistics.rejected(None, reply);
        };
        let Some(spec) = call.spec else { return };
        if let Err(why) = self.admit(spec, &call) {
            Reply::new(reply, self.session.protocol).error(&why);
            return self.node.statistics.rejected(Some(spec.id), reply);
        }
        let ticks = self.out.ticks();
        // A script may wait for TIME to advance.
        let wall = if spec.id == CommandId::Time { self.wall } else { self.now.wall };
        let (now, stamp) = (Now { wall, ..self.now }, self.stamp);
        let mut cx =
            RequestContext { now, out: self.out, buffer: reply, ticks, stamp, read_at: ticks };
        if renamed {
            let mut args = args.to_vec();
            args[0] = spec.name.as_bytes();
            let request = Request { args: &args, ..call.request };
            let call = Call { request, ..call };
            self.node.run_from_script(spec, self.session, &call, &mut cx);
        } else {
            self.node.run_from_script(spec, self.session, &call, &mut cx);
        }
        self.node.statistics.nested_ticks += cx.ticks.saturating_sub(ticks);
    }

    fn pace(&mut self) -> Pace {
        if !self.node.scripting.guard().is_on() {
            return Pace::Continue;
        }
        let ticks = self.out.ticks().saturating_sub(self.began);
        let slice = Span::micros(self.node.statistics.micros(ticks) as u64);
        self.node.check_script_limits(self.run, self.now.mono + slice, self.out);
        match self.node.scripting.guard().stop_cause() {
            Some(_) => Pace::Stop,
            None if slice >= MAX_SLICE => Pace::Yield,
            None => Pace::Continue,
        }
    }

    fn on_stuck(&mut self) {
        if self.node.scripting.guard().is_on() {
            self.node.scripting.guard_mut().stop(StopCause::Stuck);
        }
    }

    fn set_protocol(&mut self, protocol: Protocol) {
        self.session.protocol = protocol;
    }

    fn set_propagation(&mut self, passed: Propagation) {
        // The AOF and replicas read the same stream.
        self.node.stream.set_muted(!passed.aof && !passed.replicas);
    }

    fn may_run(&mut self, args: &[&[u8]]) -> Option<bool> {
        let spec = self.node.look_up(self.session.db, args)?.0.spec?;
        // Missing arguments are taken as empty, so that the command alone can be asked about.
        let mut args = args.to_vec();
        args.resize(args.len().max(spec.arity.unsigned_abs().into()), b"");
        Some(self.node.check_user(spec, &args, self.session).is_ok())
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        self.out.log(level, format_args!("{}", String::from_utf8_lossy(text)));
    }
}
