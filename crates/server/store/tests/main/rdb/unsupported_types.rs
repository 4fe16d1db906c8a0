//! Types that the keyspace does not support: a check skips them, and a load rejects them.

use crate::support::rdb::settings;
use store::rdb::{ErrorKind, Item, ReadPhase, Reader};

/// A module value with every kind of field, between module auxiliary data and a string.
fn file() -> Vec<u8> {
    let id = |name: u64| [&[0x81][..], &(name << 10 | 1).to_be_bytes()].concat();
    let fields = [&[1, 7, 2, 0x40, 0xFF, 3][..], &[0; 4], &[4], &[0; 8], &[5, 2, b'h', b'i', 0]];
    let fields = fields.concat();
    let mut file = b"REDIS0010".to_vec();
    // The last characters of the name are `BC`.
    file.extend([&[247][..], &id(1 << 6 | 2), &[2, 2], &fields].concat());
    file.extend([&[252][..], &5u64.to_le_bytes(), &[7, 1, b'm'], &id(0), &fields].concat());
    file.extend(b"\x00\x01s\x01v\xFF\0\0\0\0\0\0\0\0");
    file
}

/// Reads the file `cut` bytes at a time.
fn read(mut reader: Reader, file: &[u8], cut: usize) -> (String, Reader) {
    let mut found = String::new();
    for mut piece in file.chunks(cut) {
        loop {
            match reader.next(&mut piece) {
                Ok(None) => break,
                Ok(Some(Item::ModuleAux { module })) => found += &format!("beside {module}, "),
                Ok(Some(Item::Skipped { expires })) => found += &format!("passed {expires:?}, "),
                Ok(Some(Item::Key(key))) => found += &format!("key {:?}, ", key.expires),
                Ok(Some(Item::End { .. })) => found += "end",
                Ok(Some(_)) => {}
                Err(error) => return (found + &format!("{:?}", error.kind), reader),
            }
        }
    }
    (found, reader)
}

#[test]
fn a_check_reads_to_the_end_with_any_read_size() {
    let file = file();
    for cut in 1..=file.len() {
        let (found, reader) = read(Reader::checking(settings()), &file, cut);
        assert_eq!(found, "beside AAAAAAABC, passed Some(5), key None, end", "{cut}");
        assert_eq!(reader.finish(), Ok(()));
    }
    let (found, _) = read(Reader::new(settings()), &file, 1);
    assert!(
        found.ends_with("UnsupportedType { type_name: \"module value (AAAAAAAAA)\", key: [109] }"),
        "{found}"
    );
}

#[test]
fn a_reader_reports_what_it_was_reading() {
    let file = file();
    let key = file.windows(3).position(|part| part == [7, 1, b'm']).expect("it is there");
    for (length, doing, code, name, offset) in [
        (8, ReadPhase::Start, None, None, 0),
        (9, ReadPhase::Type, None, None, 9),
        (14, ReadPhase::ModuleAux, None, None, 11),
        (key - 3, ReadPhase::Expiry, None, None, key - 8),
        (key, ReadPhase::Type, None, None, key),
        (key + 2, ReadPhase::Key, Some(7), None, key + 2),
        (key + 3, ReadPhase::Value, Some(7), Some(&b"m"[..]), key + 3),
        (file.len() - 1, ReadPhase::Checksum, None, None, file.len() - 8),
    ] {
        for cut in [1, file.len()] {
            let (_, reader) = read(Reader::checking(settings()), &file[..length], cut);
            assert_eq!(reader.finish().unwrap_err().kind, ErrorKind::Truncated);
            let stopped = reader.location();
            assert_eq!((stopped.phase, stopped.code, stopped.key), (doing, code, name), "{length}");
            assert_eq!(stopped.offset, offset as u64, "{length}");
        }
    }
}
