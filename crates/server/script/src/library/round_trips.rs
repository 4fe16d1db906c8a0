//! Property tests: encoding and then decoding a value returns the same value.

use mlua::{Function, Lua, Result, Table, Value};
use proptest::prelude::*;
use std::collections::BTreeMap;

/// A value that both libraries can write, without tables that have nothing in them.
#[derive(Clone, Debug, PartialEq)]
enum Tree {
    Boolean(bool),
    Number(f64),
    Text(Vec<u8>),
    Array(Vec<Tree>),
    Map(BTreeMap<Vec<u8>, Tree>),
}

fn text() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        prop::collection::vec(any::<u8>(), 0..40),
        prop::collection::vec(prop::sample::select(&b"az \"\\/\n\0\x7F"[..]), 0..8),
    ]
}

/// Numbers of fourteen digits, which is what JSON keeps.
fn short() -> BoxedStrategy<f64> {
    (-100_000_000_000i64..100_000_000_000).prop_map(|number| number as f64 / 8.0).boxed()
}

fn tree(numbers: BoxedStrategy<f64>) -> impl Strategy<Value = Tree> {
    let leaf = prop_oneof![
        any::<bool>().prop_map(Tree::Boolean),
        numbers.prop_map(Tree::Number),
        text().prop_map(Tree::Text),
    ];
    leaf.prop_recursive(6, 60, 20, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 1..20).prop_map(Tree::Array),
            prop::collection::btree_map(text(), inner, 1..20).prop_map(Tree::Map),
        ]
    })
}

impl Tree {
    fn give(&self, lua: &Lua) -> Result<Value> {
        Ok(match self {
            Tree::Boolean(value) => Value::Boolean(*value),
            Tree::Number(value) => Value::Number(*value),
            Tree::Text(text) => Value::String(lua.create_string(text)?),
            Tree::Array(values) => {
                let values = values.iter().map(|value| value.give(lua));
                Value::Table(lua.create_sequence_from(values.collect::<Result<Vec<_>>>()?)?)
            }
            Tree::Map(fields) => {
                let table = lua.create_table()?;
                for (key, value) in fields {
                    table.raw_set(lua.create_string(key)?, value.give(lua)?)?;
                }
                Value::Table(table)
            }
        })
    }

    fn take(value: Value) -> Result<Self> {
        Ok(match value {
            Value::Boolean(value) => Tree::Boolean(value),
            Value::Integer(value) => Tree::Number(value as f64),
            Value::Number(value) => Tree::Number(value),
            Value::String(text) => Tree::Text(text.as_bytes().to_vec()),
            Value::Table(table) if table.raw_len() > 0 => Tree::Array(
                table.sequence_values().map(|value| Self::take(value?)).collect::<Result<_>>()?,
            ),
            Value::Table(table) => {
                let fields = table.pairs::<mlua::LuaString, Value>().map(|pair| {
                    let (key, value) = pair?;
                    Ok((key.as_bytes().to_vec(), Self::take(value)?))
                });
                Tree::Map(fields.collect::<Result<_>>()?)
            }
            other => panic!("{other:?} was never written"),
        })
    }
}

/// Encodes and decodes a value with a library.
fn back(library: &str, write: &str, read: &str, tree: &Tree) -> Result<Tree> {
    let lua = Lua::new();
    super::open(&lua)?;
    let library: Table = lua.globals().get(library)?;
    let text: Value = library.get::<Function>(write)?.call(tree.give(&lua)?)?;
    Tree::take(library.get::<Function>(read)?.call(text)?)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn json(tree in tree(short())) {
        prop_assert_eq!(back("cjson", "encode", "decode", &tree).expect("it is valid"), tree);
    }

    #[test]
    fn message_pack(tree in tree(any::<f64>().boxed())) {
        prop_assert_eq!(back("cmsgpack", "pack", "unpack", &tree).expect("it is valid"), tree);
    }
}
