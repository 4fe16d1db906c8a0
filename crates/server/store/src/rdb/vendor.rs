//! The choice of the RDB version to write.
//!
//! Version 10 is read by Redis 7.0 and later, by Valkey, and by every release of Holdfast. For data
//! that needs more, Redis and Valkey have incompatible formats.

use super::format::{VALKEY, VERSION};
use crate::value::Extensions;

/// Whose format is written when version 10 cannot hold the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Vendor {
    /// Version 12 for field expiries, and 14 for streams with Redis 8's additions.
    #[default]
    Redis,
    /// Version 80 for field expiries. Streams lose their idempotent IDs, and released entries get a
    /// consumer.
    Valkey,
}

impl Vendor {
    /// The other one.
    pub fn other(self) -> Vendor {
        match self {
            Vendor::Redis => Vendor::Valkey,
            Vendor::Valkey => Vendor::Redis,
        }
    }
}

/// The format of a file or payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Format {
    /// What the data needs.
    pub extensions: Extensions,
    /// Whose format is used for that.
    pub vendor: Vendor,
}

impl Format {
    /// The oldest version that holds the data.
    pub fn version(self) -> u32 {
        match (self.vendor, self.extensions) {
            (Vendor::Redis, Extensions { stream_state: true, .. }) => 14,
            (Vendor::Redis, Extensions { field_expiry: true, .. }) => 12,
            (Vendor::Valkey, Extensions { field_expiry: true, .. }) => VALKEY,
            _ => VERSION,
        }
    }

    /// Whether this is also the format that a server of `vendor` needs.
    pub fn suits(self, vendor: Vendor) -> bool {
        self.vendor == vendor || self.extensions == Extensions::default()
    }

    /// The first nine bytes of a file.
    pub(super) fn signature(self) -> String {
        match self.version() {
            VALKEY => format!("VALKEY{VALKEY:03}"),
            version => format!("REDIS{version:04}"),
        }
    }
}
