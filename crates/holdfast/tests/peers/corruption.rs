//! An AOF that cannot be created.

use std::fs;
use testkit::Program;

#[test]
fn appendonly_stays_off_if_the_aof_cannot_be_created() {
    for program in [Program::Holdfast, Program::Redis] {
        let server = program.start();
        let mut client = server.client();
        let dir = server.dir.file("appendonlydir");
        fs::write(&dir, "a file").expect("it is in the way");
        let set = "CONFIG SET maxclients 77 appendonly yes";
        assert_eq!(
            client.line(set),
            "-ERR CONFIG SET failed (possibly related to argument 'appendonly') - Unable to turn \
             on AOF. Check server logs."
        );
        assert_eq!(client.info("aof_enabled"), "0");
        assert_eq!(client.line("CONFIG GET appendonly"), "[appendonly no]");
        assert_ne!(client.line("CONFIG GET maxclients"), "[maxclients 77]");
        assert!(server.dir.log().contains("appendonlydir: "), "{program:?}");
        fs::remove_file(&dir).expect("it is there");
        assert_eq!(client.line(set), "+OK");
        assert_eq!(client.info("aof_enabled"), "1");
        assert_eq!(client.line("CONFIG GET maxclients"), "[maxclients 77]");
    }
}
