//! The applications, their dependencies and the metrics that they report.

/// What those in JavaScript take from npm.
pub(super) const NODE_PACKAGES: [&str; 14] = [
    "ioredis@6.2.0",
    "redis@6.4.0",
    "socket.io@4.8.4",
    "socket.io-client@4.8.4",
    "@socket.io/redis-adapter@8.3.0",
    "@socket.io/redis-streams-adapter@0.3.1",
    "redlock@4.2.0",
    "rate-limiter-flexible@11.10.0",
    "rate-limit-redis@6.0.2",
    "express-rate-limit@8.7.6",
    "express@5.3.0",
    "bull@4.16.5",
    "bullmq@6.9.10",
    "bee-queue@2.0.0",
];

/// What those in Python take from PyPI.
pub(super) const PYTHON_PACKAGES: [&str; 12] = [
    "redis==7.4.1",
    "redlock-py==1.0.8",
    "pottery==3.0.1",
    "python-redis-lock==4.0.1",
    "flask-limiter==4.1.1",
    "celery==5.7.0",
    "huey==3.5.4",
    "dramatiq==2.2.1",
    "rq==3.1.0",
    "django==5.2.20",
    "django-redis==7.0.0",
    "channels-redis==4.3.0",
];

/// The metrics reported for messages, caches, locks, rate limits, jobs and counters.
const MESSAGES: &[&str] =
    &["back_ms", "got", "missed", "again", "lost", "twice", "disordered", "strange"];
const CACHE: &[&str] = &["back_ms", "reads", "gets", "stale", "unused"];
const LOCKS: &[&str] = &["back_ms", "taken", "expired", "shared"];
const LIMITS: &[&str] = &["back_ms", "asked", "passed", "failed", "excess", "short", "late"];
const JOBS: &[&str] = &[
    "back_ms",
    "done",
    "retried",
    "again",
    "missed",
    "lost",
    "twice",
    "wrong",
    "early",
    "disordered",
];
const COUNTS: &[&str] = &["back_ms", "counted", "unanswered", "wrong", "lost", "twice"];
/// Metrics that must be zero.
pub(super) const FAULTS: [&str; 12] = [
    "lost",
    "twice",
    "disordered",
    "strange",
    "stale",
    "unused",
    "shared",
    "excess",
    "short",
    "late",
    "wrong",
    "early",
];

/// A program.
pub(super) struct Application {
    pub(super) name: &'static str,
    /// The script and its arguments, other than the server addresses.
    pub(super) command: &'static [&'static str],
    pub(super) metrics: &'static [&'static str],
    /// Whether its library knows clusters.
    pub(super) clusters: bool,
}

const fn application(
    name: &'static str,
    command: &'static [&'static str],
    metrics: &'static [&'static str],
) -> Application {
    Application { name, command, metrics, clusters: true }
}

impl Application {
    const fn standalone_only(self) -> Self {
        Application { clusters: false, ..self }
    }
}

pub(super) static ALL: [Application; 25] = [
    application("socket.io", &["rooms.js", "plain"], MESSAGES),
    application("socket.io, sharded", &["rooms.js", "sharded"], MESSAGES),
    application("socket.io, streams", &["rooms.js", "streams"], MESSAGES),
    application("ioredis subscribers", &["subscribers.js"], MESSAGES),
    application("redis-py subscribers", &["subscribers.py"], MESSAGES),
    application("Django Channels", &["chat.py"], MESSAGES).standalone_only(),
    application("node-redis cache", &["cached_reads.js"], CACHE),
    application("redlock", &["locks.js"], LOCKS),
    application("redis-py locks", &["locks.py", "redis-py"], LOCKS),
    application("redlock-py", &["locks.py", "redlock-py"], LOCKS),
    application("pottery locks", &["locks.py", "pottery"], LOCKS),
    application("python-redis-lock", &["locks.py", "python-redis-lock"], LOCKS),
    application("rate-limiter-flexible", &["limits.js", "flexible"], LIMITS),
    application("rate-limit-redis", &["limits.js", "express"], LIMITS),
    application("Flask-Limiter", &["visitors.py"], LIMITS),
    application("Bull", &["jobs.js", "bull"], JOBS),
    application("BullMQ", &["jobs.js", "bullmq"], JOBS),
    application("Bee-Queue", &["jobs.js", "bee"], JOBS).standalone_only(),
    application("Celery", &["tasks.py", "celery"], JOBS).standalone_only(),
    application("Huey", &["tasks.py", "huey"], JOBS).standalone_only(),
    application("Dramatiq", &["tasks.py", "dramatiq"], JOBS).standalone_only(),
    application("RQ", &["tasks.py", "rq"], JOBS).standalone_only(),
    application("Sidekiq", &["jobs.rb"], JOBS).standalone_only(),
    application("django-redis", &["site_cache.py"], COUNTS).standalone_only(),
    application("PHP sessions", &["php_sessions.py"], COUNTS).standalone_only(),
];
