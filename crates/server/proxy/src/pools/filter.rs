//! `filter_commands`: the commands that nutcracker 0.5 accepts.

use std::sync::LazyLock;
use wire::command::{self, Command};

const ACCEPTED: &str = "\
    append auth bitcount bitfield bitpos command copy decr decrby del dump eval evalsha exists \
    expire expireat geoadd geodist geohash geopos georadius georadiusbymember geosearch \
    geosearchstore get getbit getdel getex getrange getset hdel hexists hget hgetall hincrby \
    hincrbyfloat hkeys hlen hmget hmset hrandfield hscan hset hsetnx hstrlen hvals incr incrby \
    incrbyfloat lindex linsert llen lmove lolwut lpop lpos lpush lpushx lrange lrem lset ltrim \
    mget mset persist pexpire pexpireat pfadd pfcount pfmerge ping psetex pttl quit restore rpop \
    rpoplpush rpush rpushx sadd scard sdiff sdiffstore set setbit setex setnx setrange sinter \
    sinterstore sismember smembers smismember smove sort spop srandmember srem sscan strlen \
    sunion sunionstore touch ttl type unlink zadd zcard zcount zdiff zdiffstore zincrby zinter \
    zinterstore zlexcount zmscore zpopmax zpopmin zrandmember zrange zrangebylex zrangebyscore \
    zrangestore zrank zrem zremrangebylex zremrangebyrank zremrangebyscore zrevrange \
    zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore";

/// By command ID.
static TABLE: LazyLock<Vec<bool>> = LazyLock::new(|| {
    let is_listed = |spec: &Command| ACCEPTED.split(' ').any(|name| name == spec.name);
    command::all().iter().map(|spec| spec.parent.is_none() && is_listed(spec)).collect()
});

/// Whether nutcracker accepts this command.
pub(crate) fn accepts(spec: &Command) -> bool {
    TABLE[spec.id as usize]
}
