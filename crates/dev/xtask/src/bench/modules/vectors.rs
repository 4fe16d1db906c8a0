//! The ten nearest of clustered vectors, by FT.SEARCH and by VSIM without quantisation.

use super::{Pair, Row, send};
use anyhow::{Result, bail};
use machine::Rng;
use std::time::Duration;
use testkit::client::request;
use testkit::connection::{self, Connection};

const DIMENSIONS: usize = 768;
const CLUSTERS: usize = 200;
const QUERIES: usize = 200;
const NEIGHBOURS: usize = 10;
const RECALL: f64 = 0.95;
const DEPTH: usize = 16;
/// Each server gets the smallest of these search efforts that reaches the recall.
const EFFORTS: [usize; 12] = [10, 14, 20, 28, 40, 56, 80, 112, 160, 224, 320, 640];

/// A server is idle if it takes less CPU time than this in 200 ms.
const IDLE_MICROS: f64 = 10_000.0;

type Vector = Vec<f32>;

fn noise(rng: &mut Rng) -> Vector {
    (0..DIMENSIONS).map(|_| rng.below(1 << 20) as f32 / (1 << 19) as f32 - 1.0).collect()
}

/// A vector of length 1 near one of the centres.
fn sample(centres: &[Vector], rng: &mut Rng) -> Vector {
    let centre = &centres[rng.below(CLUSTERS as u64) as usize];
    let sum = Vector::from_iter(noise(rng).into_iter().zip(centre).map(|(a, b)| a + b));
    let length = dot(&sum, &sum).sqrt();
    sum.into_iter().map(|element| element / length).collect()
}

fn dot(left: &[f32], right: &[f32]) -> f32 {
    left.iter().zip(right).map(|(left, right)| left * right).sum()
}

/// The request with the words of `line`, in which `?` stands for the vector. A word that
/// begins with `*` is a query, and has `~` for its spaces.
fn with_vector(line: &str, vector: &[f32]) -> Vec<u8> {
    let word = |word: &str| match word {
        "?" => vector.iter().flat_map(|element| element.to_le_bytes()).collect(),
        _ if word.starts_with('*') => word.replace('~', " ").into_bytes(),
        _ => Vec::from(word),
    };
    request(&Vec::from_iter(line.split(' ').map(word)))
}

fn searches(side: usize, queries: &[Vector], effort: usize) -> Vec<Vec<u8>> {
    let line = if side == 0 {
        let query = format!("*=>[KNN~{NEIGHBOURS}~@v~$q~EF_RUNTIME~{effort}]");
        format!("FT.SEARCH all {query} NOCONTENT PARAMS 2 q ? DIALECT 2")
    } else {
        format!("VSIM all FP32 ? COUNT {NEIGHBOURS} EF {effort} NOTHREAD")
    };
    queries.iter().map(|query| with_vector(&line, query)).collect()
}

/// The names of the nearest vectors, by a scan.
fn nearest(vectors: &[Vector], query: &[f32]) -> Vec<String> {
    let mut all = Vec::from_iter(vectors.iter().map(|vector| dot(vector, query)).enumerate());
    all.select_nth_unstable_by(NEIGHBOURS, |left, right| right.1.total_cmp(&left.1));
    all[..NEIGHBOURS].iter().map(|(number, _)| format!("v{number}")).collect()
}

fn recall(connection: &mut Connection, requests: &[Vec<u8>], truth: &[Vec<String>]) -> Result<f64> {
    let mut found = 0;
    for (request, expected) in requests.iter().zip(truth) {
        connection.write_bytes(request)?;
        let reply = connection.reply()?;
        found += reply.items().iter().filter(|id| expected.contains(&connection::text(id))).count();
    }
    Ok(found as f64 / (NEIGHBOURS * truth.len()) as f64)
}

/// The CPU time in µs that a server needs to store a vector and add it to its graph.
fn build(pair: &mut Pair, side: usize, vectors: &[Vector]) -> Result<f64> {
    let add = |(number, vector): (usize, &Vector)| match side {
        0 => with_vector(&format!("HSET v{number} v ?"), vector),
        _ => with_vector(&format!("VADD all FP32 ? v{number} NOQUANT"), vector),
    };
    let requests = Vec::from_iter(vectors.iter().enumerate().map(add));
    let mut total = pair.cpu(side, |connection| send(connection, &requests, DEPTH))?;
    // Holdfast completes its graph in the background.
    let wait = |_: &mut Connection| {
        std::thread::sleep(Duration::from_millis(200));
        Ok(())
    };
    while let more @ IDLE_MICROS.. = pair.cpu(side, wait)? {
        total += more;
    }
    Ok(total / vectors.len() as f64)
}

pub(super) fn measure(pair: &mut Pair, count: u64, rounds: usize) -> Result<Vec<Row>> {
    let mut rng = Rng::new(1);
    let centres = Vec::from_iter((0..CLUSTERS).map(|_| noise(&mut rng)));
    let vectors = Vec::from_iter((0..count).map(|_| sample(&centres, &mut rng)));
    let queries = Vec::from_iter((0..QUERIES).map(|_| sample(&centres, &mut rng)));
    let truth = Vec::from_iter(queries.iter().map(|query| nearest(&vectors, query)));
    pair.connections[0].query(&format!(
        "FT.CREATE all SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
    ))?;
    let building = [build(pair, 0, &vectors)?, build(pair, 1, &vectors)?];
    let mut requests = Vec::new();
    'sides: for (side, connection) in pair.connections.iter_mut().enumerate() {
        for effort in EFFORTS {
            let candidate = searches(side, &queries, effort);
            let recall = recall(connection, &candidate, &truth)?;
            if recall >= RECALL {
                println!("{}: a recall of {recall:.3} with EF {effort}", pair.servers[side].name);
                requests.push(candidate);
                continue 'sides;
            }
        }
        bail!("{} does not reach a recall of {RECALL}", pair.servers[side].name);
    }
    let searching = pair.cpu_per_request([&requests[0], &requests[1]], DEPTH, rounds)?;
    Ok(vec![
        Row { name: "Adding a vector, µs".into(), values: building, target: 1.0 },
        Row { name: format!("KNN {NEIGHBOURS}, µs"), values: searching, target: 0.5 },
    ])
}
