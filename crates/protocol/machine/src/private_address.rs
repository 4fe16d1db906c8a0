//! Which addresses cannot be those of a client on the internet.

use core::net::IpAddr;

/// Whether an address is a loopback, private (RFC 1918, RFC 4193) or link-local one, or is in
/// 100.64.0.0/10, which many Kubernetes networks and VPNs use.
pub fn is_private_address(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let is_shared = matches!(ip.octets(), [100, 64..128, ..]);
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_private_range_ends_where_its_standard_says() {
        let private = "127.0.0.2 10.255.0.1 172.16.0.1 172.31.0.1 192.168.0.1 169.254.0.1 \
                       100.64.0.1 100.127.0.1 ::1 fc00::1 fd00::1 fe80::1 ::ffff:10.0.0.1";
        let public = "11.0.0.1 172.15.0.1 172.32.0.1 100.63.0.1 100.128.0.1 2001:db8::1 \
                      ::ffff:192.0.2.1";
        for (addresses, is_private) in [(private, true), (public, false)] {
            for ip in addresses.split(' ') {
                assert_eq!(is_private_address(ip.parse().unwrap()), is_private, "{ip}");
            }
        }
    }
}
