//! Memory and encodings.

use crate::directive::{Directive, INT, MEMORY, ignored, not_applicable, supported};
use crate::field::Policy;
use crate::kind::Kind;
use store::stream::IdempotencyLimits;

const LAZY: &str = "large values are always freed in the background";

/// Memory and encodings.
pub(super) const ROWS: &[Directive] = &[
    supported("active-defrag-cycle-max", Kind::Int(1, 99), "25", slot!(memory.defrag.cycle_max))
        .shared(),
    supported("active-defrag-cycle-min", Kind::Int(1, 99), "1", slot!(memory.defrag.cycle_min))
        .shared(),
    supported(
        "active-defrag-ignore-bytes",
        Kind::Memory(1, MEMORY),
        "104857600",
        slot!(memory.defrag.ignore_bytes),
    )
    .shared(),
    not_applicable(
        "active-defrag-max-scan-fields",
        Kind::Int(1, i64::MAX),
        "1000",
        "every collection is defragmented incrementally",
    )
    .shared(),
    supported(
        "active-defrag-threshold-lower",
        Kind::Int(0, 1000),
        "10",
        slot!(memory.defrag.threshold_lower),
    )
    .shared(),
    supported(
        "active-defrag-threshold-upper",
        Kind::Int(0, 1000),
        "100",
        slot!(memory.defrag.threshold_upper),
    )
    .shared(),
    supported("activedefrag", Kind::Bool, "no", slot!(memory.defrag.on)).shared(),
    supported(
        "hash-max-listpack-entries",
        Kind::Int(0, i64::MAX),
        "512",
        slot!(memory.thresholds.hash_entries),
    )
    .or("hash-max-ziplist-entries")
    .shared(),
    supported(
        "hash-max-listpack-value",
        Kind::Memory(0, MEMORY),
        "64",
        slot!(memory.thresholds.hash_value),
    )
    .or("hash-max-ziplist-value")
    .shared(),
    supported(
        "hll-sparse-max-bytes",
        Kind::Memory(0, MEMORY),
        "3000",
        slot!(memory.thresholds.hll_sparse_bytes),
    )
    .shared(),
    ignored("jemalloc-bg-thread", Kind::Bool, "yes").shared(),
    supported("lazyfree-lazy-eviction", Kind::Bool, "no", slot!(memory.lazy_eviction)).shared(),
    not_applicable("lazyfree-lazy-expire", Kind::Bool, "no", LAZY).shared(),
    not_applicable("lazyfree-lazy-server-del", Kind::Bool, "no", LAZY).shared(),
    not_applicable("lazyfree-lazy-user-del", Kind::Bool, "no", LAZY).shared(),
    not_applicable("lazyfree-lazy-user-flush", Kind::Bool, "no", LAZY).shared(),
    supported("lfu-decay-time", Kind::Int(0, INT), "1", slot!(memory.lfu_decay)).shared(),
    supported("lfu-log-factor", Kind::Int(0, INT), "10", slot!(memory.lfu_factor)).shared(),
    supported(
        "list-compress-depth",
        Kind::Int(0, INT),
        "0",
        slot!(memory.thresholds.list_nodes.compress_depth),
    )
    .shared(),
    supported(
        "list-max-listpack-size",
        Kind::Int(i32::MIN as i64, INT),
        "-2",
        slot!(memory.thresholds.list_size),
    )
    .or("list-max-ziplist-size")
    .shared(),
    supported("maxmemory", Kind::Memory(0, u64::MAX), "0", slot!(memory.limit)).shared(),
    supported("maxmemory-eviction-tenacity", Kind::Int(0, 100), "10", slot!(memory.tenacity))
        .shared(),
    supported("maxmemory-policy", Kind::Enum(&Policy::NAMES), "noeviction", slot!(memory.policy))
        .shared(),
    supported("maxmemory-samples", Kind::Int(1, INT), "5", slot!(memory.samples)).shared(),
    supported(
        "set-max-intset-entries",
        Kind::Int(0, i64::MAX),
        "512",
        slot!(memory.thresholds.intset_entries),
    )
    .shared(),
    supported(
        "set-max-listpack-entries",
        Kind::Int(0, i64::MAX),
        "128",
        slot!(memory.thresholds.set_entries),
    )
    .shared(),
    supported(
        "set-max-listpack-value",
        Kind::Memory(0, MEMORY),
        "64",
        slot!(memory.thresholds.set_value),
    )
    .shared(),
    supported(
        "stream-idmp-duration",
        Kind::Int(1, IdempotencyLimits::MAX.duration as i64),
        "100",
        slot!(memory.thresholds.stream_idmp.duration),
    )
    .shared(),
    supported(
        "stream-idmp-maxsize",
        Kind::Int(1, IdempotencyLimits::MAX.max_size as i64),
        "100",
        slot!(memory.thresholds.stream_idmp.max_size),
    )
    .shared(),
    supported(
        "stream-node-max-bytes",
        Kind::Memory(0, MEMORY),
        "4096",
        slot!(memory.thresholds.stream_bytes),
    )
    .shared(),
    supported(
        "stream-node-max-entries",
        Kind::Int(0, i64::MAX),
        "100",
        slot!(memory.thresholds.stream_entries),
    )
    .shared(),
    supported(
        "zset-max-listpack-entries",
        Kind::Int(0, i64::MAX),
        "128",
        slot!(memory.thresholds.zset_entries),
    )
    .or("zset-max-ziplist-entries")
    .shared(),
    supported(
        "zset-max-listpack-value",
        Kind::Memory(0, MEMORY),
        "64",
        slot!(memory.thresholds.zset_value),
    )
    .or("zset-max-ziplist-value")
    .shared(),
];
