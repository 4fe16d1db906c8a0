//! A SCAN cursor means the same on every server of a deployment.

use crate::deployment::{Deployment, ip};
use machine::Span;
use std::cell::Cell;

#[test]
fn servers_whose_directives_have_different_seeds_share_their_cursors() {
    let starts: &Cell<u32> = Box::leak(Box::default());
    let mut d = Deployment::with(1, 3, move |config| {
        let peers = [0, 1, 2].map(|server| format!("{}:6379", ip(server))).join(" ");
        config.apply("deployment-name", &["shop"]).expect("a valid name");
        config.apply("deployment-peers", &[&peers]).expect("valid peers");
        config.hash_seed = format!("seed-{}", starts.replace(starts.get() + 1));
    });
    d.world.run_for(Span::secs(20));
    for key in 0..200 {
        assert_eq!(d.ask(0, &format!("SET {key} v")), "OK");
    }
    let first_page = |d: &mut Deployment, server| {
        assert_eq!(d.info(server, "deployment_hash_seed"), "shared");
        d.ask(server, "SCAN 0 COUNT 20")
    };
    let expected = first_page(&mut d, 0);
    assert_eq!([first_page(&mut d, 1), first_page(&mut d, 2)], [expected.as_str(); 2]);
}
