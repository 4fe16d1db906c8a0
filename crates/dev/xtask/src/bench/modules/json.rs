//! JSON.SET and JSON.GET of whole documents and of one path.

use super::{Pair, Row, send};
use anyhow::Result;
use machine::Rng;
use serde_json::{Value, json};
use testkit::client::request;

const DEPTH: usize = 16;

/// The name of a size, the orders in such a document, and the number of keys.
const SIZES: [(&str, u64, usize); 2] = [("1 KB", 8, 20_000), ("1 MB", 8500, 50)];

/// A customer with orders of about 120 bytes each.
fn document(orders: u64, rng: &mut Rng) -> String {
    let order = |number| {
        json!({
            "id": number,
            "item": format!("item number {}", rng.below(1_000_000)),
            "price": rng.below(100_000) as f64 / 100.0,
            "paid": rng.below(2) == 0,
            "tags": ["gift", "express"],
            "to": {"city": "Lisbon", "zip": rng.below(10_000)},
        })
    };
    json!({"name": "A customer", "orders": Value::from_iter((0..orders).map(order))}).to_string()
}

pub(super) fn measure(pair: &mut Pair, rounds: usize) -> Result<Vec<Row>> {
    let (mut rows, mut rng) = (Vec::new(), Rng::new(1));
    for (size, orders, keys) in SIZES {
        let key = |number: usize| format!("{orders}:{}", number % keys);
        let set = |number| request(&["JSON.SET", &key(number), "$", &document(orders, &mut rng)]);
        let sets = Vec::from_iter((0..keys).map(set));
        let mut bytes = [0.0; 2];
        for (side, bytes) in bytes.iter_mut().enumerate() {
            let before = pair.used_memory(side)?;
            send(&mut pair.connections[side], &sets, DEPTH)?;
            *bytes = (pair.used_memory(side)? - before) / keys as f64 / 1024.0;
        }
        rows.push(Row { name: format!("{size}: KiB per key"), values: bytes, target: 1.0 });
        let gets = Vec::from_iter((0..keys).map(|number| request(&["JSON.GET", &key(number)])));
        let mut on_path = |name: &str, rest: &[&str]| {
            Vec::from_iter((0..50_000).map(|number| {
                let path = format!("$.orders[{}].to.zip", rng.below(orders));
                request(&[&[name, &key(number), &path], rest].concat())
            }))
        };
        let (path_sets, path_gets) = (on_path("JSON.SET", &["4711"]), on_path("JSON.GET", &[]));
        let cases = [
            ("SET", sets),
            ("GET", gets),
            ("SET of a path", path_sets),
            ("GET of a path", path_gets),
        ];
        for (name, requests) in cases {
            let values = pair.cpu_per_request([&requests; 2], DEPTH, rounds)?;
            rows.push(Row { name: format!("{size}: JSON.{name}, µs"), values, target: 0.5 });
        }
    }
    Ok(rows)
}
