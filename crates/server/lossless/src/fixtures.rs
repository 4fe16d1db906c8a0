//! The first version of both files, as commit 3ea3d283 writes them. Later releases must read them.

use crate::{CopyId, Request, ShardId, State, Witness, WitnessId};
use machine::{ConnId, Instant};

const RECORD: &str = "00000000000000aa 3.f 7 on \
    0000000000000001@10.0.0.1:6379,0000000000000002@[::1]:6380 \
    0000000000000005@a:26379,0000000000000006@b:26379,0000000000000007@c:26379 10.0.0.2:6379";

/// The file as it was written, and as an editor may have saved it.
fn variants(text: &str) -> [String; 4] {
    let upper = text.replace("\nrecord", "\nRECORD").replace("\nshard", "\nSHARD");
    let windows = text.replace('\n', "\r\n");
    [text.into(), windows, text.replace('\n', "\r"), upper.replace(' ', " \t")]
}

#[test]
fn the_first_state_file_is_read() {
    let text = format!(
        "# State of lossless mode. Never restore it from a backup.\nrecord {RECORD}\n\
         copy 0000000000000001 durable shutdown\nreplid abc\nforgotten 00000000000000bb\n"
    );
    for variant in variants(&text) {
        let state = State::parse(&variant).unwrap();
        assert_eq!(state.to_string(), text);
        assert!(state.record.unwrap().lists(CopyId(2)) && state.copy.unwrap().is_durable);
    }
    assert_eq!(State::parse("\ncopy x"), Err("line 2 is invalid".into()));
}

#[test]
fn a_state_file_may_name_its_server_and_directory() {
    let text = "# State of lossless mode. Never restore it from a backup.\n\
                copy 0000000000000001 durable\nserver 10.0.0.1:6379\n";
    for variant in variants(&format!("{text}directory 1f\n")) {
        let state = State::parse(&variant).unwrap();
        assert_eq!((state.server.as_deref(), &*state.to_string()), (Some("10.0.0.1:6379"), text));
    }
}

#[test]
fn a_state_file_may_name_its_deployment() {
    let text = format!(
        "# State of lossless mode. Never restore it from a backup.\n\
         deployment 00000000000000dd shop {} 3\n",
        "a".repeat(40)
    );
    for variant in variants(&text) {
        assert_eq!(State::parse(&variant).unwrap().to_string(), text);
    }
    assert_eq!(State::parse(text.replace("aa 3", " 3")), Err("line 2 is invalid".into()));
}

/// As the commit "Recover from a lost majority by starting a generation" writes it.
#[test]
fn a_state_file_may_record_recoveries() {
    let text = format!(
        "# State of lossless mode. Never restore it from a backup.\n\
         deployment 00000000000000ee shop {} 3\n#+ former-id 00000000000000dd\n\
         #+ superseded duplicate\n\
         record {RECORD},generation=1.00000000000000ee/0000000000000099,unverified=3/70\n",
        "a".repeat(40)
    );
    for variant in [text.clone(), text.replace('\n', "\r\n"), text.replace(' ', " \t")] {
        let state = State::parse(&variant).unwrap();
        assert_eq!(state.to_string(), text);
        assert_eq!(state.record.unwrap().superseded(), [ShardId(0x99)]);
    }
}

/// As the commit "node: Remember a declaration that came from CONFIG SET" writes it.
#[test]
fn a_state_file_may_keep_the_directives_of_its_deployment() {
    let text = format!(
        "# State of lossless mode. Never restore it from a backup.\n\
         #> deployment-peers a:1 b:1 c:1\n#> proxy-port 6380\n\
         deployment 00000000000000dd shop {} 3\n",
        "a".repeat(40)
    );
    for variant in variants(&text) {
        let state = State::parse(&variant).unwrap();
        assert_eq!(state.to_string(), text);
        let directives = state.membership.unwrap().directives;
        assert_eq!(directives, ["deployment-peers a:1 b:1 c:1", "proxy-port 6380"]);
    }
}

#[test]
fn the_first_witness_file_is_read() {
    let text = format!(
        "# Witness state for lossless mode. Never edit it or restore it from a backup.\n\
         id 0000000000000005\nshard 00000000000000aa 4.1 {RECORD}\nshard 00000000000000bb 2.1\n"
    );
    for variant in variants(&text) {
        let mut witness = Witness::parse(&variant, Instant(0)).unwrap();
        assert_eq!(witness.to_string(), text);
        let get = Request::Get(ShardId(0xaa));
        let (reply, _) = witness.handle(ConnId(0), &get, Instant(0)).unwrap();
        assert_eq!((reply.witness, reply.promised.number), (WitnessId(5), 4));
        assert_eq!(reply.record.unwrap().to_string(), RECORD);
    }
    assert_eq!(Witness::parse("# Witness", Instant(0)).unwrap_err(), "it has no 'id' line");
}

/// As the commit "Detect damaged state files, and start again without them" writes it.
#[test]
fn a_checksum_reveals_any_truncation_or_changed_word() {
    let body = format!(
        "# Witness state for lossless mode. Never edit it or restore it from a backup.\n\
         id 0000000000000005\nshard 00000000000000aa 4.1 {RECORD}\nshard 00000000000000bb 2.1\n"
    );
    let text = format!("#+ checksum 43fc52a6\n{body}");
    assert_eq!(crate::entries::with_checksum(&body), text);
    let parse = |text: &str| Witness::parse(text, Instant(0)).map(|witness| witness.to_string());
    for variant in variants(&text) {
        assert_eq!(parse(&variant).as_ref(), Ok(&body));
    }
    assert_eq!(parse(&text.replace("4.1", "3.1")).unwrap_err(), "its checksum is wrong");
    let state = crate::entries::with_checksum(&format!("record {RECORD}\ncopy 1 durable\n"));
    for text in [text, state] {
        for len in 0..text.trim_end().len() {
            let start = &text[..len];
            assert!(parse(start).is_err() && State::parse(start).is_err(), "{start}");
        }
    }
}
