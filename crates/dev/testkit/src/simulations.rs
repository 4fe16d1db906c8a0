//! The modes in which the gate and the search for new seeds run the simulator.

/// The name, the options of `sim`, the number of fixed seeds in `cargo xtask test`, and the share
/// of the time of `cargo systest simulation/new-seeds`.
pub type Mode = (&'static str, &'static str, u32, f64);

/// All modes. Most of the fixed seeds run deployments. The gate also replays the seeds that have
/// once failed, which adds about 70 for the other modes.
pub const MODES: [Mode; 20] = [
    ("simulation", "", 30, 0.05),
    ("subscribers", "--pubsub", 6, 0.025),
    ("proxies", "--proxies", 10, 0.025),
    ("streams", "--streams", 4, 0.025),
    ("outages", "--outages", 12, 0.05),
    ("sentinels", "--sentinels", 60, 0.05),
    ("migrations", "--migrations", 16, 0.05),
    ("mixed settings", "--mixed", 20, 0.05),
    ("mixed sentinels", "--mixed --sentinels", 24, 0.025),
    ("lossless mixed", "--lossless --mixed", 8, 0.05),
    ("lossless mixed sentinels", "--lossless --mixed --sentinels", 30, 0.05),
    ("lossless clusters", "--lossless", 16, 0.075),
    ("lossless migrations", "--lossless --migrations", 8, 0.075),
    ("lossless outages", "--lossless --outages", 12, 0.05),
    ("lossless sentinels", "--lossless --sentinels", 60, 0.05),
    ("deployments", "--deployments", 40, 0.075),
    ("operator", "--operator", 56, 0.075),
    ("sick hosts", "--sick-hosts", 24, 0.05),
    ("exactly once", "--exactly-once", 100, 0.05),
    ("exactly once in clusters", "--exactly-once-cluster", 10, 0.05),
];
