//! The modes in which the gate and the search for new seeds run the simulator.

/// The name, the options of `sim`, the number of fixed seeds in `cargo xtask test`, and the share
/// of the time of `cargo systest simulation/new-seeds`.
pub type Mode = (&'static str, &'static str, u32, f64);

/// All modes. Most of the fixed seeds run deployments.
pub const MODES: [Mode; 21] = [
    ("simulation", "", 10, 0.05),
    ("subscribers", "--pubsub", 2, 0.025),
    ("proxies", "--proxies", 3, 0.025),
    ("streams", "--streams", 1, 0.025),
    ("outages", "--outages", 6, 0.05),
    ("sentinels", "--sentinels", 20, 0.05),
    ("migrations", "--migrations", 4, 0.05),
    ("mixed settings", "--mixed", 4, 0.05),
    ("mixed sentinels", "--mixed --sentinels", 10, 0.025),
    ("lossless mixed", "--lossless --mixed", 2, 0.05),
    ("lossless mixed sentinels", "--lossless --mixed --sentinels", 6, 0.05),
    ("lossless clusters", "--lossless", 4, 0.075),
    ("lossless migrations", "--lossless --migrations", 2, 0.075),
    ("lossless outages", "--lossless --outages", 2, 0.05),
    ("lossless sentinels", "--lossless --sentinels", 10, 0.05),
    ("deployments", "--deployments", 24, 0.075),
    ("operator", "--operator", 24, 0.075),
    ("sick hosts", "--sick-hosts", 6, 0.05),
    ("exactly once", "--exactly-once", 40, 0.025),
    ("exactly once in clusters", "--exactly-once-cluster", 2, 0.05),
    ("search", "--search", 4, 0.025),
];
