//! The replies of each command, and the cases in which other JSON stores have had bugs.

use wire::reply::{Protocol, Reply};

use super::{Key, document, summarise};
use crate::Write;

#[test]
fn set_creates_only_the_root_or_a_last_name() {
    Key::default().expect(
        r#"
        SET $.a 1 -> ERR new objects must be created at the root
        SET $ 1 XX -> nil
        SET $ {"a":[1]} NX -> +OK
        SET . 1 nx -> nil
        SET $.b 2 XX -> nil
        SET .b 2 NX -> +OK
        SET b 3 NX -> nil
        SET $.b 4 XX -> +OK
        SET $.x.y 1 -> nil
        SET $.b.y 1 -> nil
        SET $.a[-1] null -> +OK
        SET $.a[1] 1 -> ERR index out of bounds
        SET $..x 1 -> ERR wrong static path
        SET $a 12 -> +OK
        SET $ 1 NX XX -> ERR syntax error
        SET $ 1 EX -> ERR syntax error
        SET $ {a} -> ERR key must be a string at line 1 column 2
        GET -> {"a":[null],"b":4,"$a":12}
        "#,
    );
}

#[test]
fn set_rounds_arrays_of_numbers() {
    Key::default().expect(
        r#"
        SET $ [[1,2049,0.1,-0.0,1e-9],[1,"a"],0.123456789] FPHA fp16 -> +OK
        GET -> [[1.0,2048.0,0.099975586,-0.0,0.0],[1,"a"],0.123456789]
        SET $ {"v":[1.1,0.123456789]} FPHA FP32 XX -> +OK
        GET -> {"v":[1.1,0.12345679]}
        SET $ [257,65520] FPHA BF16 -> +OK
        SET $ [65520] FPHA FP16 -> ERR value out of range for FP16
        SET $ [1.7e308] FPHA FP32 -> ERR value out of range for FP32
        SET $ [1] FPHA FP8 -> ERR syntax error
        SET $ [1] FPHA -> ERR syntax error
        GET -> [256.0,65536.0]
        "#,
    );
}

#[test]
fn get_shapes_its_reply_by_the_syntax_of_its_paths() {
    Key::new(r#"{"a":2,"n":{"a":[4,{}]}}"#).expect(
        r#"
        GET $..a -> [2,[4,{}]]
        GET ..a NOESCAPE -> 2
        GET $.x -> []
        GET x -> ERR Path '$.x' does not exist
        GET a .n.a a -> {"a":2,".n.a":[4,{}]}
        GET a $["x"] -> {"a":[2],"$[\"x\"]":[]}
        GET a .x -> ERR Path '$.x' does not exist
        GET INDENT > NEWLINE / SPACE _ $.n -> [/>{/>>"a":_[/>>>4,/>>>{}/>>]/>}/]
        GET a $.x newline / -> {/"a":[/2/],/"$.x":[]/}
        GET INDENT -> ERR wrong number of arguments for 'json.get' command
        GET FORMAT EXPAND $ -> ERR only FORMAT STRING is supported
        "#,
    );
}

#[test]
fn mget_has_nulls_for_missing_keys_and_legacy_paths() {
    let (first, second) = (document(r#"{"a":1}"#), document("{}"));
    for (path, expected) in [("$.a", "*3 [1] nil []"), (".a", "*3 1 nil nil")] {
        let mut out = Vec::new();
        let reply = &mut Reply::new(&mut out, Protocol::Resp2);
        crate::mget(&[Some(&first), None, Some(&second)], path.as_bytes(), reply).unwrap();
        assert_eq!(summarise(out), expected);
    }
}

#[test]
fn a_missing_key_gets_the_reply_of_each_command() {
    let key = Key::default().expect(
        "
        GET $ -> nil
        TYPE $ -> nil
        RESP $ -> nil
        STRLEN -> nil
        ARRLEN . -> nil
        OBJKEYS $ -> ERR could not perform this operation on a key that doesn't exist
        ARRINDEX . 1 -> ERR could not perform this operation on a key that doesn't exist
        CLEAR -> ERR could not perform this operation on a key that doesn't exist
        DEBUGMEMORY -> :0
        DEBUGMEMORY $ -> *0
        DEL $.a -> :0
        ",
    );
    key.resp3().expect("TYPE -> *1 nil");
}

#[test]
fn reads_describe_each_match() {
    let key = Key::new(r#"{"s":"é","a":[2,3.0,3,{"x":1,"y":2}],"o":{"t":true,"f":1.5}}"#).expect(
        r#"
        TYPE $.a[*] -> *4 integer number integer object
        TYPE x -> nil
        STRLEN $.* -> *3 :2 nil nil
        STRLEN a -> WRONGTYPE wrong type of path value - expected string but found array
        ARRLEN a -> :4
        ARRLEN x -> ERR Path '$.x' does not exist
        OBJLEN x -> nil
        OBJLEN $.* -> *3 nil nil :2
        OBJKEYS $.* -> *3 nil nil *2 t f
        ARRINDEX a 3 -> :2
        ARRINDEX a 3.0 -> :1
        ARRINDEX a 3 0 -2 -> :-1
        ARRINDEX $.* {"y":2,"x":1} -9223372036854775808 99 -> *3 nil :3 nil
        ARRINDEX a 3 x -> ERR Couldn't parse as integer
        RESP o -> *5 +{ t +true f 1.5
        DEBUGMEMORY $.s -> *1 :16
        TYPE a b -> ERR wrong number of arguments for 'json.type' command
        "#,
    );
    key.resp3().expect("TYPE s -> *1 string\nTYPE $.s -> *1 *1 string\nRESP o.f -> ,1.5");
}

#[test]
fn merge_follows_rfc_7396() {
    Key::default().expect(
        r#"
        MERGE $ {"a":1,"b":{"c":[1],"d":2}} -> +OK
        MERGE $ {"a":null,"b":{"c":[null],"e":{"f":null}},"x":null} -> +OK
        MERGE .b.d {"g":1} -> +OK
        MERGE $.h 8 -> +OK
        MERGE $.x.y 8 -> nil
        GET -> {"b":{"c":[null],"d":{"g":1},"e":{}},"h":8}
        MERGE $..* {"b":null} -> +OK
        GET -> {"b":{"c":{},"d":{"g":{}},"e":{}},"h":{}}
        "#,
    );
}

#[test]
fn delete_handles_matches_that_repeat_enclose_or_move_each_other() {
    Key::new(r#"{"a":{"a":1},"l":[0,1,2,3,4],"z":[1,2,3]}"#).expect(
        r#"
        DEL $..a -> :1
        DEL $.l[0,3,0,-2] -> :2
        DEL $.z[*] -> :3
        DEL $.x -> :0
        GET -> {"l":[1,2,4],"z":[]}
        DEL $.* -> :2
        GET -> nil
        "#,
    );
}

#[test]
fn clear_counts_only_what_it_changes() {
    Key::new(r#"[{"a":[1]},[],"s",true,0,2.5]"#).expect(
        r#"
        CLEAR $..* -> :2
        GET -> [{},[],"s",true,0,0]
        "#,
    );
}

#[test]
fn arithmetic_keeps_integers_and_fails_as_a_whole() {
    let key = Key::new(r#"[1,"s",2.0,9223372036854775806]"#).expect(
        r#"
        NUMINCRBY $[*] 1 -> [2,null,3.0,9223372036854775807]
        NUMINCRBY $[*] 1 -> ERR numeric overflow
        NUMMULTBY $[0,0] 3 -> [6,18]
        NUMMULTBY [2] 1e308 -> ERR result is not a number
        NUMPOWBY [0] 2 -> 324
        NUMPOWBY [0] -1 -> ERR numeric overflow
        NUMPOWBY [0] 0.5 -> 18.0
        NUMINCRBY [1] 1 -> ERR Path '[1]' does not exist or does not contains a number
        NUMINCRBY [0] "1" -> ERR bad input number
        "#,
    );
    key.resp3().expect("NUMINCRBY [1:] -1 -> *3 nil ,2 :9223372036854775806");
}

#[test]
fn strings_and_booleans_change_in_place() {
    Key::new(r#"{"a":"x","b":false,"c":"yy"}"#).expect(
        r#"
        STRAPPEND $.* "\n" -> *3 :2 nil :3
        STRAPPEND .* "z" -> :4
        STRAPPEND "z" -> ERR Path '.' does not exist or not a string
        STRAPPEND a 1 -> WRONGTYPE wrong type of path value - expected string but found integer
        TOGGLE $.* -> *3 nil :1 nil
        TOGGLE b -> false
        TOGGLE a -> ERR Path 'a' does not exist or not a bool
        GET -> {"a":"x\nz","b":false,"c":"yy\nz"}
        "#,
    );
}

#[test]
fn array_writes_accept_the_end_and_fail_as_a_whole() {
    Key::new(r#"{"a":[1],"b":[],"c":0}"#).expect(
        r#"
        ARRINSERT $.* 1 9 -> ERR index out of bounds
        ARRINSERT a -9223372036854775808 9 -> ERR index out of bounds
        ARRINSERT a 1 2 [3] -> :3
        ARRPOP b -> nil
        ARRAPPEND $..* 7 -> *7 :4 :1 nil nil nil :2 nil
        ARRAPPEND a 8 oops -> ERR expected value at line 1 column 1
        GET -> {"a":[1,2,[3,7],7],"b":[7],"c":0}
        ARRPOP $.* 99 -> *3 7 7 nil
        ARRPOP a x -> ERR Couldn't parse as integer
        ARRPOP c -> ERR Path 'c' does not exist or not an array
        ARRTRIM a 1 9223372036854775807 -> :2
        ARRTRIM $.* -1 0 -> *3 :0 :0 nil
        "#,
    );
}

#[test]
fn a_write_without_effect_reports_no_change() {
    let cases: [(Write, &[&[u8]]); 6] = [
        (Write::ArrPop, &[b"a"]),
        (Write::ArrTrim, &[b"b", b"0", b"-1"]),
        (Write::Clear, &[b"a"]),
        (Write::Del, &[b"x"]),
        (Write::Toggle, &[b"$.a"]),
        (Write::Set, &[b"x.y", b"1"]),
    ];
    for (command, args) in cases {
        let (mut key, mut out) = (Some(document(r#"{"a":[],"b":[1]}"#)), Vec::new());
        let reply = &mut Reply::new(&mut out, Protocol::Resp2);
        assert_eq!(crate::write(command, &mut key, args, reply), Ok(false), "{command:?}");
    }
}
