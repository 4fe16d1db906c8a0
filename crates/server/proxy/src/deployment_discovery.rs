//! Finds a deployment by the names of its servers, for `holdfast proxy --deployment`.
//!
//! It first learns the deployment's name and topology. For a replica set it then goes on polling,
//! and sends the forwarder the primary with the highest term. Any server can name that primary, so
//! the proxy does not depend on a particular one.

mod peers;

use crate::forwarder::CredentialsRejected;
use crate::reads::ReplicaPreference;
use connector::{
    ClientsMoved, Credentials, DRAIN_TIME, MoveClients, ReplicaSetRoute, Route, RouteTls, Target,
};
use machine::{Action, Address, Detail, Event, Instant, Level, Machine, Now, Out, Status};
use peers::Peers;
use std::sync::{Arc, OnceLock};
use wire::proxied::RouteReply;

/// Configuration of a [`DeploymentDiscovery`].
#[derive(Clone)]
pub struct DeploymentConfig {
    /// Some or all of the servers. A name may have several addresses.
    pub peers: Vec<Target>,
    /// The credentials of any user, if the servers need some.
    pub credentials: Option<Credentials>,
    /// Whether the proxy's clients use TLS.
    pub listens_with_tls: bool,
    /// Whether the servers use TLS.
    pub connects_with_tls: bool,
    /// The port that clients connect to.
    pub port: u16,
    /// What the forwarder is sent before the process stops.
    pub maintenance: Option<MoveClients>,
    /// A job worker may use this proxy together with others, so the primary has to hold the
    /// blocking pops before the process stops.
    pub is_load_balanced: bool,
    /// How the proxy uses the replicas.
    pub replicas: ReplicaPreference,
}

/// What the servers have said about their deployment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topology {
    /// `deployment-name`.
    pub name: String,
    /// It is a cluster, and not a replica set.
    pub is_cluster: bool,
}

enum Task {
    /// It stores the topology there, and then exits.
    Identify(Arc<OnceLock<Topology>>),
    Follow(Box<Following>),
}

/// What is known about a replica set, and what its forwarder has been sent.
struct Following {
    forwarder: Address,
    /// The forwarder knows its route by the name that the deployment had at first.
    route: String,
    /// The deployment's name and the ID of its generation. Only one of them changes at a time.
    name: String,
    id: String,
    /// `Some(None)`: the forwarder has been told to wait for a primary.
    primary: Option<Option<Target>>,
    /// The replica for reads.
    replica: Option<Target>,
    is_rejected: bool,
    is_stopping: bool,
}

/// State machine that polls the servers of a deployment with DEPLOYMENT ROUTE.
pub struct DeploymentDiscovery {
    config: DeploymentConfig,
    peers: Peers,
    task: Task,
    /// When job workers have had the time to record their last jobs.
    exit_at: Option<Instant>,
    has_reported_ready: bool,
    has_logged_conflict: bool,
}

impl DeploymentDiscovery {
    /// Creates one that exits when it has stored the topology, or at a signal.
    pub fn identify(config: DeploymentConfig, topology: Arc<OnceLock<Topology>>) -> Self {
        DeploymentDiscovery::new(config, Task::Identify(topology))
    }

    /// Creates one that routes a [`Forwarder`](crate::Forwarder) to the primary of a replica set.
    pub fn follow(config: DeploymentConfig, name: String, forwarder: Address) -> Self {
        let following = Following {
            forwarder,
            route: name.clone(),
            name,
            id: String::new(),
            primary: None,
            replica: None,
            is_rejected: false,
            is_stopping: false,
        };
        DeploymentDiscovery::new(config, Task::Follow(Box::new(following)))
    }

    fn new(config: DeploymentConfig, task: Task) -> Self {
        let peers = Peers::new(&config);
        DeploymentDiscovery {
            config,
            peers,
            task,
            exit_at: None,
            has_reported_ready: false,
            has_logged_conflict: false,
        }
    }

    fn advance(&mut self, out: &mut Out) {
        let is_ready = match &mut self.task {
            Task::Identify(_) => self.try_to_identify(out),
            Task::Follow(following) => {
                following.advance(&mut self.peers, &self.config, out);
                following.primary.is_some()
            }
        };
        if is_ready && !std::mem::replace(&mut self.has_reported_ready, true) {
            out.act(Action::Ready);
        }
    }

    /// Returns whether it has to go on waiting. That must not make a supervisor give up.
    fn try_to_identify(&mut self, out: &mut Out) -> bool {
        let (Task::Identify(found), true) = (&self.task, self.peers.has_asked_all()) else {
            return false;
        };
        let topology = |reply: &RouteReply| Topology {
            name: reply.name.clone(),
            is_cluster: reply.is_cluster,
        };
        let mut answers = self.peers.answers();
        let Some((first_server, first)) = answers.next() else { return true };
        if let Some((server, other)) = answers.find(|(_, reply)| topology(reply) != topology(first))
        {
            if !std::mem::replace(&mut self.has_logged_conflict, true) {
                let text = format_args!(
                    "{} is in the deployment '{}', but {} is in '{}'. List the servers of one \
                     deployment in --deployment",
                    peers::show(first_server),
                    first.name,
                    peers::show(server),
                    other.name
                );
                out.log(Level::Warning, text);
            }
            return true;
        }
        if found.set(topology(first)).is_ok() {
            let kind = if first.is_cluster { "cluster" } else { "replica set" };
            out.log(Level::Notice, format_args!("Found the {kind} '{}'", first.name));
            out.act(Action::Exit { status: 0 });
        }
        false
    }

    /// Takes the next step of the shutdown: moves the clients, has the pops held, or exits.
    fn stop(&mut self, now: Instant, out: &mut Out) {
        let Task::Follow(following) = &mut self.task else {
            return out.act(Action::Exit { status: 0 });
        };
        if let Some(request) = &self.config.maintenance
            && !std::mem::replace(&mut following.is_stopping, true)
        {
            return out.send_message(following.forwarder, Box::new(request.clone()));
        }
        if !self.config.is_load_balanced {
            out.act(Action::Exit { status: 0 });
        } else if self.exit_at.is_none() {
            self.peers.request_pop_hold(now, out);
            self.exit_at = Some(now + DRAIN_TIME);
        }
    }
}

impl Following {
    fn is_member(&self, reply: &RouteReply) -> bool {
        !reply.is_cluster && (reply.name == self.name || !self.id.is_empty() && reply.id == self.id)
    }

    /// The answer that names the latest primary. After a recovery there are two generations, whose
    /// terms cannot be compared. The one that more servers are in wins.
    fn best<'p>(&self, peers: &'p Peers) -> Option<&'p RouteReply> {
        let routes = peers.answers().map(|(_, reply)| reply);
        let routes =
            Vec::from_iter(routes.filter(|reply| self.is_member(reply) && reply.primary.is_some()));
        routes.iter().copied().max_by_key(|reply| {
            let votes = routes.iter().filter(|other| other.id == reply.id).count();
            let is_current = self.primary == Some(target_of(reply));
            (votes, reply.id == self.id, reply.term, is_current)
        })
    }

    fn advance(&mut self, peers: &mut Peers, config: &DeploymentConfig, out: &mut Out) {
        let is_rejected = peers.reject_credentials();
        if std::mem::replace(&mut self.is_rejected, is_rejected) != is_rejected {
            out.send_message(self.forwarder, Box::new(CredentialsRejected(is_rejected)));
        }
        let is_current = |server: &Target| self.primary.iter().flatten().any(|own| own == server);
        let is_vacant =
            peers.answers().any(|(server, reply)| self.is_member(reply) || is_current(server));
        let best = self.best(peers).cloned();
        let replica = best.as_ref().and_then(|best| nearest_replica(best, &config.replicas));
        let primary = match best {
            Some(best) => {
                peers.set_members(&best, out);
                (self.name, self.id) = (best.name.clone(), best.id.clone());
                target_of(&best)
            }
            // There is an election, or another deployment has taken the primary's address.
            None if is_vacant || self.primary.is_none() && peers.has_asked_all() => None,
            // The clients may still reach the primary, for example with another password.
            None => return,
        };
        if std::mem::replace(&mut self.replica, replica) != self.replica || self.primary.is_none() {
            self.describe(config, out);
        }
        if self.primary.replace(primary.clone()) == Some(primary.clone()) {
            return;
        }
        let name = &self.name;
        match &primary {
            Some(target) => {
                let text = format_args!("The primary of '{name}' is {}", peers::show(target));
                out.log(Level::Notice, text);
            }
            None => out.log(Level::Notice, format_args!("Waiting for a primary of '{name}'")),
        }
        let target = primary.unwrap_or(Target { host: String::new(), port: 0 });
        let name = self.route.clone();
        out.send_message(
            self.forwarder,
            Box::new(Route { name, port: config.port, target, private_only: false }),
        );
    }

    fn describe(&self, config: &DeploymentConfig, out: &mut Out) {
        let (listens, connects) = (config.listens_with_tls, config.connects_with_tls);
        let tls = RouteTls::Separate { listens, connects };
        let route = ReplicaSetRoute {
            is_tls_optional: false,
            read_port: 0,
            prefers_replica: config.replicas.is_default,
            replica: self.replica.clone(),
            tls,
        };
        out.send_message(self.forwarder, Box::new(route));
    }
}

fn nearest_replica(reply: &RouteReply, preference: &ReplicaPreference) -> Option<Target> {
    let replicas = reply.replicas.iter().cloned();
    let replicas = replicas.map(|((host, port), zone)| (Target { host, port }, zone));
    preference.order(replicas.collect()).into_iter().next()
}

fn target_of(reply: &RouteReply) -> Option<Target> {
    reply.primary.clone().map(|(host, port)| Target { host, port })
}

impl Machine for DeploymentDiscovery {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if self.exit_at.take_if(|at| *at <= now.mono).is_some() {
            out.act(Action::Exit { status: 0 });
        }
        match event {
            event if self.peers.handle(&event, now.mono, out) => self.advance(out),
            Event::Connected { conn, .. } => out.close(conn),
            Event::Received { bytes, .. } => out.consumed(bytes.len()),
            Event::Signal(_) => self.stop(now.mono, out),
            Event::Message { message, .. } if message.is::<ClientsMoved>() => {
                self.stop(now.mono, out);
            }
            _ => {}
        }
    }

    fn status(&mut self, _: Now, _: Detail, _: &mut Out) -> Status {
        Status { not_ready: Some("the deployment has not been found"), ..Status::default() }
    }

    fn deadline(&self) -> Option<Instant> {
        self.exit_at.into_iter().chain([self.peers.deadline()]).min()
    }
}
