// The JSON of the dashboard's API. Times are Unix milliseconds; null means unknown.

/**
 * @typedef {object} State
 * @property {number} time
 * @property {"cluster" | "sentinel" | "replication"} kind
 * @property {{title: string, primary: ?string, entry: string, addresses: string[]}} overview
 * @property {string} seed
 * @property {?string} error Why no node can be read.
 * @property {boolean} actions False if the dashboard is read-only.
 * @property {Shard[]} shards
 * @property {Node[]} nodes
 * @property {{slot: number, from: ?string, to: ?string}[]} migrations
 * @property {Client[]} clients The busiest first.
 * @property {SlowCommand[]} slowlog Newest first.
 * @property {Failover[]} failovers Newest first.
 * @property {Risk[]} risks Critical first.
 * @property {Record<string, Array<?number>>} series Samples by metric, and their `time`.
 * @property {?Job} job
 */

/**
 * @typedef {object} Shard
 * @property {string} name
 * @property {[number, number][]} slots Inclusive ranges.
 * @property {string[]} nodes Addresses, the primary first.
 * @property {boolean} served Whether its primary is reachable and accepts commands.
 * @property {?Lossless} lossless Null if replication is asynchronous.
 */

/**
 * @typedef {object} Lossless
 * @property {"ok" | "degraded" | "blocked" | "lost" | "unguarded"} state
 * @property {?string} reason Why the state is not "ok".
 * @property {?number} term
 * @property {string[]} in_sync Addresses, the primary first.
 * @property {string[]} out_of_sync
 * @property {{address: string, state: "ok" | "down" | "replaced"}[]} witnesses
 * @property {number} uncommitted_bytes
 * @property {number} wait_ms The age of the oldest held reply.
 */

/**
 * @typedef {object} Node
 * @property {string} address
 * @property {?string} host
 * @property {?string} id
 * @property {?("primary" | "replica" | "sentinel")} role
 * @property {?string} primary
 * @property {?string} server
 * @property {?string} error Why the node is unreachable.
 * @property {?("up" | "down" | "syncing")} link
 * @property {?number} lag_bytes
 * @property {?boolean} in_sync Null outside lossless mode.
 * @property {?number} keys
 * @property {?number} used_memory
 * @property {?number} maxmemory Zero means no limit.
 * @property {?number} clients
 * @property {?number} ops_per_sec
 * @property {?number} ping_us
 * @property {?number} uptime_s
 */

/**
 * @typedef {object} Client
 * @property {string} user
 * @property {string} name
 * @property {number} connections
 * @property {number} cpu_percent Of one core.
 * @property {number} ops_per_sec
 * @property {number} input_bytes_per_sec
 * @property {number} output_bytes_per_sec
 */

/**
 * @typedef {object} SlowCommand
 * @property {string} node
 * @property {number} time
 * @property {number} duration_us
 * @property {string[]} command
 * @property {?string} client
 */

/**
 * @typedef {object} Failover
 * @property {number} time
 * @property {?string} shard
 * @property {?string} old_primary
 * @property {?string} new_primary Null if the failover was aborted.
 * @property {?string} cause
 * @property {?string} explanation
 * @property {?number} epoch
 * @property {?number} votes
 * @property {?number} quorum
 * @property {?number} downtime_ms
 * @property {boolean} lossless Whether the new primary had every acknowledged write.
 * @property {?number} discarded_bytes
 * @property {?boolean} discarded_is_minimum
 */

/**
 * @typedef {object} Risk
 * @property {string} check
 * @property {"critical" | "warning"} severity
 * @property {string} message
 * @property {string} remedy
 */

/**
 * @typedef {object} Job
 * @property {number} id
 * @property {string} title
 * @property {"running" | "done" | "failed"} state
 * @property {number} done
 * @property {number} total Zero if unknown.
 * @property {string[]} lines
 */

/** @typedef {{id: number, title: string, lines: string[]}} Plan */

/**
 * @typedef {{key?: string, database?: ?number, slot?: number, node: string, us_per_sec?: number,
 *   bytes?: number}} Ranked
 * @typedef {{hottest_keys: Ranked[], hottest_slots: Ranked[], largest_keys: Ranked[],
 *   largest_slots: Ranked[], omissions: string[]}} Rankings
 */

export {};
