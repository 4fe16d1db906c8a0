//! SENTINEL FAILOVER when the primary is paused, disconnected or unable to replicate.

use crate::world::{PRIMARY, REPLICA, World};

#[test]
fn a_write_pause_does_not_block_the_failover() {
    let mut world = World::new("\ndown-after-milliseconds db 30000");
    world.server(PRIMARY).paused = true;
    world.pass(2500);
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(300);
    assert_eq!((world.primary(), world.primaries()), (REPLICA, vec![REPLICA]));
    assert!(world.has_asked(PRIMARY, "FAILOVER TO"));
}

#[test]
fn a_broken_connection_does_not_bypass_the_primary() {
    let mut world = World::new("");
    world.server(PRIMARY).reachable = false;
    world.disconnect(PRIMARY);
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(1000);
    assert_eq!(world.primaries(), [PRIMARY]);
}

#[test]
fn an_aborted_failover_command_is_completed_once_the_replica_has_caught_up() {
    for (offset, primary) in
        [("master_repl_offset:100\r\n", REPLICA), ("master_repl_offset:101\r\n", PRIMARY)]
    {
        let mut world = World::new("");
        (world.server(PRIMARY).aborts_failover, world.server(PRIMARY).says) = (true, offset);
        assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
        world.pass(3000);
        assert_eq!((world.primary(), world.primaries()), (primary, vec![primary]));
        assert!(world.has_logged("'masterauth'") && !world.server(PRIMARY).paused);
        assert_eq!(world.has_logged("offset is 100, the primary's 101"), primary == PRIMARY);
    }
}

#[test]
fn the_new_primary_saves_its_role() {
    let mut world = World::new("");
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(300);
    assert!(world.has_asked(REPLICA, "CONFIG REWRITE"));
}
