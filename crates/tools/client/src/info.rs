//! Reading a reply to INFO.

use crate::Address;
use crate::reply::info_field;

/// A reply to INFO or CLUSTER INFO.
#[derive(Clone, Debug, Default)]
pub struct Info(pub String);

/// A line of the keyspace section.
pub struct Database {
    /// The number for SELECT.
    pub index: u32,
    /// How many keys it has.
    pub keys: u64,
    /// How many of those have a TTL.
    pub expires: u64,
    /// How many of its hashes have a field that expires.
    pub hashes_with_field_ttls: u64,
}

impl Info {
    /// The value of a field.
    pub fn field(&self, name: &str) -> Option<&str> {
        info_field(&self.0, name)
    }

    /// The value of a field that is a count.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    /// The product and its version. Valkey and Holdfast also report a `redis_version`.
    pub fn product(&self) -> (&'static str, &str) {
        let fields = [("Holdfast", "holdfast_version"), ("Valkey", "valkey_version")];
        let fork = fields.iter().find_map(|(product, name)| Some((*product, self.field(name)?)));
        fork.unwrap_or(("Redis", self.field("redis_version").unwrap_or("unknown")))
    }

    /// `standalone`, `cluster` or `sentinel`.
    pub fn mode(&self) -> &str {
        self.field("redis_mode").or(self.field("server_mode")).unwrap_or("standalone")
    }

    /// Whether the server replicates from another.
    pub fn is_replica(&self) -> bool {
        self.field("role") == Some("slave")
    }

    /// The address from which a replica replicates.
    pub fn primary(&self) -> Option<Address> {
        let port = self.field("master_port")?.parse().ok()?;
        Some((self.field("master_host")?.into(), port))
    }

    /// Whether the reply has a section with this heading.
    pub fn has_section(&self, title: &str) -> bool {
        self.0.lines().any(|line| line.strip_prefix("# ") == Some(title))
    }

    /// The fields whose names have this prefix: the rest of each name, and the value.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(':'))
    }

    /// The databases that have keys.
    pub fn databases(&self) -> impl Iterator<Item = Database> {
        self.with_prefix("db").filter_map(|(index, value)| {
            Some(Database {
                index: index.parse().ok()?,
                keys: number(value, "keys"),
                expires: number(value, "expires"),
                // Redis's name, and Valkey's.
                hashes_with_field_ttls: number(value, "subexpiry")
                    + number(value, "keys_with_volatile_items"),
            })
        })
    }
}

/// One attribute of a value such as `name=lua,ver=1`.
pub fn attribute<'v>(value: &'v str, name: &str) -> Option<&'v str> {
    value.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// The attributes `ip` and `port`.
pub fn address(value: &str) -> Option<Address> {
    Some((attribute(value, "ip")?.into(), attribute(value, "port")?.parse().ok()?))
}

/// A numeric [`attribute`]; 0 if it is absent.
pub fn number(value: &str, name: &str) -> u64 {
    attribute(value, name).and_then(|text| text.parse().ok()).unwrap_or(0)
}
