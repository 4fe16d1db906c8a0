//! Commands of the group `geo`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key, key_after};
use crate::command::category::IN_GEO;
use crate::command::flag::{DENYOOM, READONLY, WRITE};
use crate::command::keys::uses::{ACCESS, OW, RO, RW, UPDATE};

pub(super) const ROWS: [Command; 10] = [
    command(Id::Geoadd, "geoadd", -5, WRITE | DENYOOM, IN_GEO)
        .about("3.2.0", "O(log(N))", "Adds places to a key.")
        .keys(&[key(1, RW | UPDATE)]),
    command(Id::Geodist, "geodist", -4, READONLY, IN_GEO)
        .about("3.2.0", "O(1)", "Measures the distance between two places.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Geohash, "geohash", -2, READONLY, IN_GEO)
        .about("3.2.0", "O(1)", "Reads places as geohash strings.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Geopos, "geopos", -2, READONLY, IN_GEO)
        .about("3.2.0", "O(1)", "Reads the coordinates of places.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Georadius, "georadius", -6, WRITE | DENYOOM, IN_GEO)
        .about("3.2.0", "O(N+log(M))", "Finds places around a point, and may keep them.")
        .keys(&[
            key(1, RO | ACCESS),
            key_after("STORE", 6, OW | UPDATE),
            key_after("STOREDIST", 6, OW | UPDATE),
        ])
        .deprecated("6.2.0"),
    command(Id::GeoradiusRo, "georadius_ro", -6, READONLY, IN_GEO)
        .about("3.2.10", "O(N+log(M))", "Finds places around a point.")
        .keys(&[key(1, RO | ACCESS)])
        .deprecated("6.2.0"),
    command(Id::Georadiusbymember, "georadiusbymember", -5, WRITE | DENYOOM, IN_GEO)
        .about("3.2.0", "O(N+log(M))", "Finds places around a place, and may keep them.")
        .keys(&[
            key(1, RO | ACCESS),
            key_after("STORE", 5, OW | UPDATE),
            key_after("STOREDIST", 5, OW | UPDATE),
        ])
        .deprecated("6.2.0"),
    command(Id::GeoradiusbymemberRo, "georadiusbymember_ro", -5, READONLY, IN_GEO)
        .about("3.2.10", "O(N+log(M))", "Finds places around a place.")
        .keys(&[key(1, RO | ACCESS)])
        .deprecated("6.2.0"),
    command(Id::Geosearch, "geosearch", -7, READONLY, IN_GEO)
        .about("6.2.0", "O(N+log(M))", "Finds places in a circle or box.")
        .keys(&[key(1, RO | ACCESS)]),
    command(Id::Geosearchstore, "geosearchstore", -8, WRITE | DENYOOM, IN_GEO)
        .about("6.2.0", "O(N+log(M))", "Finds places in a circle or box and keeps them.")
        .keys(&[key(1, OW | UPDATE), key(2, RO | ACCESS)]),
];
