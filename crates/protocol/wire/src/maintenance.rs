//! Maintenance notifications: a proxy that is about to stop tells its clients to reconnect.

use crate::reply::{Protocol, Reply};
use alloc::vec::Vec;

/// Which notifications a client has asked for with CLIENT MAINT_NOTIFICATIONS.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Notifications {
    /// None.
    #[default]
    Off,
    /// They name the address to which it moves.
    WithAddress,
    /// They have no address, because it reconnects to the one that it knows.
    WithoutAddress,
}

impl Notifications {
    /// Parses `CLIENT MAINT_NOTIFICATIONS ON [moving-endpoint-type TYPE] | OFF`.
    pub fn parse(args: &[&[u8]]) -> Option<Self> {
        const ADDRESSES: [&[u8]; 4] =
            [b"internal-ip", b"internal-fqdn", b"external-ip", b"external-fqdn"];
        args.get(1).filter(|word| word.eq_ignore_ascii_case(b"maint_notifications"))?;
        let lowercase: Vec<Vec<u8>> = args.iter().map(|word| word.to_ascii_lowercase()).collect();
        let words: Vec<&[u8]> = lowercase.iter().map(Vec::as_slice).collect();
        match words[..] {
            [b"client", _, b"off"] => Some(Notifications::Off),
            [b"client", _, b"on"] => Some(Notifications::WithAddress),
            [b"client", _, b"on", b"moving-endpoint-type", b"none"] => {
                Some(Notifications::WithoutAddress)
            }
            [b"client", _, b"on", b"moving-endpoint-type", kind] if ADDRESSES.contains(&kind) => {
                Some(Notifications::WithAddress)
            }
            _ => None,
        }
    }

    /// The request that asks for them.
    pub fn request(self) -> Vec<&'static str> {
        let options: &[&str] = match self {
            Notifications::Off => &["OFF"],
            Notifications::WithAddress => &["ON"],
            Notifications::WithoutAddress => &["ON", "moving-endpoint-type", "none"],
        };
        [&["CLIENT", "MAINT_NOTIFICATIONS"], options].concat()
    }

    /// The push message which says that the connection ends after `seconds`. `address` is
    /// `HOST:PORT`, and `sequence` identifies the event.
    pub fn moving(self, sequence: i64, seconds: i64, address: &str) -> Vec<u8> {
        let mut message = Vec::new();
        let mut reply = Reply::new(&mut message, Protocol::Resp3);
        reply.push(4);
        reply.bulk(b"MOVING");
        reply.integer(sequence);
        reply.integer(seconds);
        // node-redis ends its application if it gets an address that it has not asked for.
        if self == Notifications::WithAddress {
            reply.bulk(address.as_bytes());
        } else {
            reply.null();
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Option<Notifications> {
        Notifications::parse(&Vec::from_iter(words.iter().map(|word| word.as_bytes())))
    }

    #[test]
    fn only_a_client_that_has_asked_for_an_address_gets_one() {
        let on = ["client", "MAINT_NOTIFICATIONS", "on", "moving-endpoint-type"];
        let message = |kind| parse(&[&on[..], &[kind]].concat()).map(|own| own.moving(7, 4, "h:1"));
        let start = ">4\r\n$6\r\nMOVING\r\n:7\r\n:4\r\n";
        assert_eq!(message("NONE"), Some([start, "_\r\n"].concat().into()));
        assert_eq!(message("internal-fqdn"), Some([start, "$3\r\nh:1\r\n"].concat().into()));
        assert_eq!((message("other"), parse(&on)), (None, None));
        for own in [Notifications::Off, Notifications::WithAddress, Notifications::WithoutAddress] {
            assert_eq!(parse(&own.request()), Some(own));
        }
    }
}
