//! The servers of a replica set answer like Sentinels.

use crate::deployment::{Deployment, ip};
use machine::Span;

#[test]
fn a_primary_that_is_cut_off_sends_clients_to_the_other_servers() {
    let mut d = Deployment::replica_set();
    let names_first = |d: &mut Deployment, server| {
        d.ask(server, "SENTINEL GET-MASTER-ADDR-BY-NAME shop").contains(&ip(0).to_string())
    };
    assert!(names_first(&mut d, 0) && !d.ask(0, "SENTINEL MASTERS").contains("s_down"));
    for other in [1, 2] {
        d.world.cut(d.hosts[0], d.hosts[other]);
    }
    let answers = [1200, 2000, 12_000].map(|millis| {
        d.world.run_for(Span::millis(millis));
        (names_first(&mut d, 0), d.ask(0, "SENTINEL MASTERS").contains("s_down"))
    });
    assert_eq!(answers, [(false, true); 3]);
}
