//! RDB files exchanged with Redis.

use crate::support::saving::{assert_stored, store};
use testkit::{Program, Server};

#[test]
fn rdb_files_are_interchangeable_with_redis() {
    let ours = Server::start();
    store(&ours);
    assert_eq!(ours.client().line("SAVE"), "+OK");
    let theirs = Server::of(Program::Redis, ours.into_dir(), &["--save", ""]);
    assert_stored(&theirs);
    assert_eq!(theirs.client().line("SET more 1"), "+OK");
    assert_eq!(theirs.client().line("SAVE"), "+OK");
    let ours = Server::of(Program::Holdfast, theirs.into_dir(), &["--save", ""]);
    assert_eq!(ours.client().line("GET more"), "1");
    assert_eq!(ours.client().line("DEL more"), ":1");
    assert_stored(&ours);
}
