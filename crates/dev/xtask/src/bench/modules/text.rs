//! Term, tag and range queries. RediSearch 1.2 gets its documents by FT.ADD.

use super::{Pair, Row, send};
use anyhow::{Result, ensure};
use machine::Rng;
use testkit::client::request;

const CREATE: &str = "FT.CREATE books SCHEMA title TEXT genre TAG price NUMERIC";
const WORDS: u64 = 50_000;
const GENRES: u64 = 1000;
const PRICES: u64 = 100_000;
const QUERIES: usize = 2000;
const DEPTH: usize = 16;
/// The documents that are generated and sent at a time.
const BATCH: u64 = 1000;

/// Words with low numbers are more frequent.
fn word(rng: &mut Rng) -> String {
    let limit = 1 + rng.below(WORDS);
    format!("w{}", rng.below(limit))
}

fn load(pair: &mut Pair, documents: u64) -> Result<()> {
    for (side, connection) in pair.connections.iter_mut().enumerate() {
        connection.query(CREATE)?;
        let mut rng = Rng::new(1);
        for first in (0..documents).step_by(BATCH as usize) {
            let add = |number| {
                let title = [(); 8].map(|()| word(&mut rng)).join(" ");
                let (genre, price) = (format!("g{}", rng.below(GENRES)), rng.below(PRICES));
                let fields = ["title", &title, "genre", &genre, "price", &price.to_string()];
                let key = format!("book:{number}");
                let head: &[&str] = if side == 0 {
                    &["HSET", &key]
                } else {
                    &["FT.ADD", "books", &key, "1", "FIELDS"]
                };
                request(&[head, &fields].concat())
            };
            send(connection, &Vec::from_iter((first..first + BATCH).map(add)), 100)?;
        }
    }
    Ok(())
}

pub(super) fn measure(pair: &mut Pair, documents: u64, rounds: usize) -> Result<Vec<Row>> {
    load(pair, documents)?;
    let tag = |rng: &mut Rng| format!("@genre:{{g{}}}", rng.below(GENRES));
    let range = |rng: &mut Rng| {
        let low = rng.below(PRICES);
        format!("@price:[{low} {}]", low + PRICES / 1000)
    };
    let (mut rows, mut rng) = (Vec::new(), Rng::new(2));
    for (name, query) in [("term", word as fn(&mut Rng) -> String), ("tag", tag), ("range", range)]
    {
        let search = |_| request(&["FT.SEARCH", "books", &query(&mut rng)]);
        let requests = Vec::from_iter((0..QUERIES).map(search));
        let mut totals = Vec::new();
        for connection in &mut pair.connections {
            connection.write_bytes(&requests[0])?;
            totals.push(connection.reply()?.items().first().cloned());
        }
        ensure!(totals[0] == totals[1], "the {name} queries find {totals:?} documents");
        let values = pair.cpu_per_request([&requests; 2], DEPTH, rounds)?;
        rows.push(Row { name: format!("FT.SEARCH for a {name}, µs"), values, target: 0.5 });
    }
    Ok(rows)
}
