//! The modes in which the gate and the search for new seeds run the simulator.

/// The name, the options of `sim`, the number of fixed seeds in `cargo xtask test`, and the share
/// of the time of `cargo systest simulation/new-seeds`.
pub type Mode = (&'static str, &'static str, u32, f64);

/// All modes.
pub const MODES: [Mode; 21] = [
    ("simulation", "", 500, 0.05),
    ("subscribers", "--pubsub", 100, 0.05),
    ("proxies", "--proxies", 100, 0.05),
    ("streams", "--streams", 20, 0.05),
    ("outages", "--outages", 60, 0.05),
    ("sentinels", "--sentinels", 200, 0.05),
    ("migrations", "--migrations", 40, 0.05),
    ("mixed settings", "--mixed", 100, 0.05),
    ("mixed sentinels", "--mixed --sentinels", 60, 0.05),
    ("lossless mixed", "--lossless --mixed", 3, 0.05),
    ("lossless mixed sentinels", "--lossless --mixed --sentinels", 12, 0.05),
    ("lossless clusters", "--lossless", 6, 0.05),
    ("lossless migrations", "--lossless --migrations", 4, 0.05),
    ("lossless outages", "--lossless --outages", 8, 0.05),
    ("lossless sentinels", "--lossless --sentinels", 30, 0.05),
    ("lossless replication", "--lossless --replication", 56, 0.05),
    ("deployments", "--deployments", 40, 0.05),
    ("operator", "--operator", 56, 0.05),
    ("sick hosts", "--sick-hosts", 42, 0.05),
    ("exactly once", "--exactly-once", 100, 0.025),
    ("exactly once in clusters", "--exactly-once-cluster", 10, 0.025),
];
