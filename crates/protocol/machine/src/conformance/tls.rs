//! Runs the suite over TLS, by rewriting the machines' requests to listen and connect.

use super::{Outcome, Rig};
use crate::{Action, ConnId, Event, Instant, ListenOn, Machine, Now, Out};
use alloc::{boxed::Box, vec, vec::Vec};
use core::net::IpAddr;

/// A rig on which every connection uses TLS. The inner rig's drivers need certificates.
pub struct OverTls<R>(pub R);

impl<R: Rig> Rig for OverTls<R> {
    fn ip(&self, index: usize) -> IpAddr {
        self.0.ip(index)
    }

    fn run(&mut self, machines: Vec<Box<dyn Machine + Send>>) -> Vec<Outcome> {
        self.0.run(machines.into_iter().map(|machine| Box::new(UsesTls(machine)) as _).collect())
    }
}

struct UsesTls(Box<dyn Machine + Send>);

impl Machine for UsesTls {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        self.0.handle(now, event, out);
        let mut actions = Vec::new();
        out.take_actions(&mut actions);
        for action in actions {
            out.act(match action {
                Action::Listen { token, on: ListenOn::Tcp(address), backlog } => {
                    Action::Listen { token, on: ListenOn::Tls(address), backlog }
                }
                Action::Connect { token, to, from } => {
                    Action::ConnectTls { token, to: vec![to], from, server_name: None }
                }
                other => other,
            });
        }
    }

    fn prefetch(&self, inputs: &[(ConnId, &[u8])]) -> u32 {
        self.0.prefetch(inputs)
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }
}
