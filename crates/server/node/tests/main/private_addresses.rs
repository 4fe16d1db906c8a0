//! Without a password, the image's server and a Sentinel accept only private addresses.

use config::{Config, read_sentinel, read_unprotected};
use machine::{ConnId, Instant, Out, Peer, Stopwatch};
use session::Sessions;

fn accepts(config: &Config, ip: [u8; 4]) -> bool {
    let peer = Peer::Tcp { local: ([10, 0, 0, 1], 6379).into(), remote: (ip, 50_000).into() };
    let (mut sessions, mut out) = (Sessions::default(), Out::new(Stopwatch::Virtual(0)));
    config.admission.accept(&mut sessions, true, ConnId(1), &peer, Instant(0), &mut out)
}

#[test]
fn a_public_address_needs_a_password_or_a_directive() {
    for (text, private, public) in [
        ("", true, false),
        ("bind 0.0.0.0", true, false),
        ("requirepass secret", true, true),
        ("protected-mode no", true, true),
        ("protected-mode yes", false, false),
    ] {
        let image = read_unprotected(text.as_bytes(), &mut |_| Ok(Vec::new())).unwrap();
        let (sentinel, _) = read_sentinel(text.as_bytes(), &mut |_| Ok(Vec::new())).unwrap();
        for config in [image, sentinel] {
            let accepted = [[172, 17, 0, 1], [192, 0, 2, 1]].map(|ip| accepts(&config, ip));
            assert_eq!(accepted, [private, public], "{text}");
        }
    }
}
