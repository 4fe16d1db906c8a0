//! The text form of each type that a report has.

use crate::declaration::Shape;
use crate::settings::{Login, Stamp, Version, escape, unescape};
use lossless::{Address, DeploymentId, ShardId, Sickness, WitnessId, WitnessRef};
use planner::Slots;

/// The text form of a field's value.
pub(super) trait Field: Sized {
    fn show(&self) -> String;
    fn parse(text: &str) -> Option<Self>;
}

macro_rules! fields {
    ($($type:ty: $parse:expr),* $(,)?) => {$(
        impl Field for $type {
            fn show(&self) -> String {
                self.to_string()
            }

            fn parse(text: &str) -> Option<Self> {
                $parse(text)
            }
        }
    )*};
}

fn standard<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

fields! {
    String: standard,
    bool: standard,
    u16: standard,
    u64: standard,
    Address: Address::parse,
    DeploymentId: DeploymentId::parse,
    ShardId: ShardId::parse,
    Sickness: Sickness::parse,
    Stamp: Stamp::parse,
    Version: Version::parse,
    WitnessId: WitnessId::parse,
    WitnessRef: WitnessRef::parse,
}

impl<T: Field> Field for Option<T> {
    fn show(&self) -> String {
        self.as_ref().map(T::show).unwrap_or_default()
    }

    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() { Some(None) } else { T::parse(text).map(Some) }
    }
}

impl<T: Field> Field for Vec<T> {
    fn show(&self) -> String {
        self.iter().map(T::show).collect::<Vec<_>>().join(" ")
    }

    fn parse(text: &str) -> Option<Self> {
        text.split_whitespace().map(T::parse).collect()
    }
}

impl Field for Slots {
    fn show(&self) -> String {
        self.runs().iter().flat_map(|(first, last)| [*first, *last]).collect::<Vec<_>>().show()
    }

    fn parse(text: &str) -> Option<Self> {
        let ends = Vec::<u16>::parse(text)?;
        Slots::from_runs(ends.as_chunks::<2>().0.iter().map(|run| (run[0], run[1])).collect())
    }
}

impl Field for Shape {
    fn show(&self) -> String {
        format!("{} {} {}", u8::from(self.is_cluster), self.shards, self.replicas)
    }

    fn parse(text: &str) -> Option<Self> {
        let [is_cluster, shards, replicas] = Vec::<u16>::parse(text)?[..] else { return None };
        Some(Shape {
            is_cluster: is_cluster == 1,
            shards: shards.into(),
            replicas: replicas.into(),
        })
    }
}

impl Field for Login {
    fn show(&self) -> String {
        format!("{},{}", escape(&self.user), self.password_hash)
    }

    fn parse(text: &str) -> Option<Self> {
        let (user, hash) = text.split_once(',')?;
        Some(Login { user: unescape(user)?, password_hash: hash.into() })
    }
}
