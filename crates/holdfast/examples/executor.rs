//! Measures the time that the executor spends on a command, without sockets.
//!
//! This is the serial part of the work, so it bounds the throughput with any number of I/O threads.
//! The benchmark compares input that the executor decodes connection by connection with batches
//! that a thread on the other core has parsed.

use config::Config;
use machine::{
    Action, Address, ConnId, Event, FileError, FileErrorKind, FileOp, FileOutput, Machine, Now,
    OpenMode, Out, Parsed, Parser, Peer, READ_BATCH, Rng, Token,
};
use node::{Node, Setup};
use std::ops::Range;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::{Duration, Instant};
use std::{hint, thread};

const KEYS: u64 = 100_000;
const VALUE: [u8; 256] = [b'v'; 256];
const ROUNDS: usize = 9;
/// The number of commands in one measurement.
const COMMANDS: usize = 1_000_000;
/// The number of batches of an I/O thread, and the size at which one is full.
const BATCHES: usize = 4;
const FULL: usize = 32 * 1024;

/// The clients of one measurement.
struct Clients {
    command: Vec<u8>,
    depth: usize,
    count: u32,
    next: u32,
    rng: Rng,
}

/// The input of several connections, and then their replies.
struct Batch {
    bytes: Vec<u8>,
    inputs: Vec<(ConnId, Range<usize>)>,
    parser: Box<dyn Parser>,
    replies: Vec<u8>,
}

impl Clients {
    fn new(name: &str, depth: usize) -> Self {
        let key = "$16\r\nkey:000000000000\r\n";
        let command = match name {
            "GET" => format!("*2\r\n$3\r\nGET\r\n{key}").into_bytes(),
            _ => [format!("*3\r\n$3\r\nSET\r\n{key}$256\r\n").as_bytes(), &VALUE, b"\r\n"].concat(),
        };
        let count = if depth == 1 { 500 } else { 50 };
        Clients { command, depth, count, next: 0, rng: Rng::new(1) }
    }

    /// Replaces the contents of a batch by the pipelines of the next clients.
    fn fill(&mut self, batch: &mut Batch) {
        const LAST_DIGIT: usize = "*2\r\n$3\r\nGET\r\n$16\r\nkey:00000000000".len();
        batch.bytes.clear();
        batch.inputs.clear();
        batch.replies.clear();
        while batch.inputs.len() < READ_BATCH && batch.bytes.len() < FULL {
            let start = batch.bytes.len();
            for _ in 0..self.depth {
                let mut key = self.rng.next_u64() % KEYS;
                for digit in self.command[..=LAST_DIGIT].iter_mut().rev().take(8) {
                    (*digit, key) = (b'0' + (key % 10) as u8, key / 10);
                }
                batch.bytes.extend_from_slice(&self.command);
            }
            batch.inputs.push((ConnId(self.next), start..batch.bytes.len()));
            self.next = (self.next + 1) % self.count;
        }
    }
}

/// A node, and what its driver would hold.
struct Executor {
    node: Node,
    out: Out,
    touched: Vec<ConnId>,
}

impl Executor {
    /// A node with 500 connections and all keys.
    fn start() -> Self {
        let (config, run_id) = (Config::default(), "0".repeat(40));
        let (secret, control) = ([7; 16], Address(1));
        let node = Node::new(Setup { config, secret, run_id, control, proxy: None });
        let mut executor = Executor { node, out: Out::new(driver::stopwatch()), touched: vec![] };
        executor.out.set_memory(Some(driver::allocator::ALLOCATOR.allocated));
        let listener = executor.load_nothing();
        let address = ([127, 0, 0, 1], 6379).into();
        let peer = Peer::Tcp { remote: address, local: address };
        (0..500).for_each(|n| {
            executor.call(Event::Accepted { conn: ConnId(n), listener, peer: &peer })
        });
        for _ in 0..2 {
            executor.by_connection(&mut Clients::new("SET", 16));
        }
        executor
    }

    /// Starts the node in an empty directory, and returns its listener.
    fn load_nothing(&mut self) -> Token {
        self.call(Event::Started);
        let (mut listener, mut actions) = (None, Vec::new());
        while self.out.has_actions() {
            self.out.take_host();
            self.out.take_actions(&mut actions);
            for action in actions.drain(..) {
                match action {
                    Action::Listen { token, .. } => listener = Some(token),
                    Action::File { ticket, op } => {
                        self.call(Event::FileDone { ticket, result: in_empty_directory(&op) });
                    }
                    _ => {}
                }
            }
            self.call(Event::TurnEnd { units: 1 });
        }
        listener.expect("a node listens")
    }

    fn call(&mut self, event: Event<'_>) {
        self.node.handle(Now::default(), event, &mut self.out);
    }

    fn new_batch(&self) -> Batch {
        let parser = self.node.parser().expect("a node has a parser");
        Batch { bytes: Vec::new(), inputs: Vec::new(), parser, replies: Vec::new() }
    }

    /// Passes the replies to `write`, as a driver passes them to a socket or an I/O thread.
    fn reply(&mut self, mut write: impl FnMut(&[u8])) {
        self.out.take_touched(&mut self.touched);
        for conn in self.touched.drain(..) {
            let (output, pool) = self.out.output_of(conn);
            let bytes = output.plain().expect("small replies are in one buffer");
            assert!(matches!(bytes[0], b'+' | b'$'), "an error reply: {}", bytes.escape_ascii());
            write(bytes);
            output.advance(bytes.len(), pool);
        }
    }

    /// Nanoseconds per command if the executor decodes and answers each connection in turn.
    fn by_connection(&mut self, clients: &mut Clients) -> f64 {
        let (mut batch, mut commands, mut busy) = (self.new_batch(), 0, Duration::ZERO);
        while commands < COMMANDS {
            clients.fill(&mut batch);
            let began = Instant::now();
            for (conn, range) in &batch.inputs {
                self.call(Event::Received { conn: *conn, bytes: &batch.bytes[range.clone()] });
                assert_eq!(self.out.take_consumed(), range.len());
                self.reply(|_| {});
            }
            self.call(Event::TurnEnd { units: 0 });
            busy += began.elapsed();
            commands += batch.inputs.len() * clients.depth;
        }
        busy.as_nanos() as f64 / commands as f64
    }

    /// Nanoseconds per command if another thread supplies parsed batches.
    fn by_batch(&mut self, clients: &mut Clients) -> f64 {
        let ((recycle, recycled), (submit, submitted)) = (mpsc::channel(), mpsc::channel());
        (0..BATCHES).for_each(|_| recycle.send(self.new_batch()).expect("the receiver exists"));
        let (depth, mut commands, mut busy) = (clients.depth, 0, Duration::ZERO);
        thread::scope(|scope| {
            scope.spawn(move || {
                while let Some(mut batch) = poll(&recycled) {
                    // The thread would write them, which moves them to its core's cache.
                    hint::black_box(batch.replies.iter().step_by(64).max());
                    clients.fill(&mut batch);
                    batch.parser.clear();
                    batch
                        .inputs
                        .iter()
                        .for_each(|input| batch.parser.parse(&batch.bytes[input.1.clone()]));
                    submit.send(batch).expect("the receiver outlives this thread");
                }
            });
            while commands < COMMANDS {
                let mut batch = poll(&submitted).expect("the other thread runs");
                let began = Instant::now();
                self.execute(&mut batch);
                busy += began.elapsed();
                commands += batch.inputs.len() * depth;
                recycle.send(batch).expect("the other thread runs");
            }
            drop(recycle);
        });
        busy.as_nanos() as f64 / commands as f64
    }

    fn execute(&mut self, Batch { bytes, inputs: ranges, parser, replies }: &mut Batch) {
        let mut inputs = [(ConnId(0), &[][..]); READ_BATCH];
        for (input, (conn, range)) in inputs.iter_mut().zip(&*ranges) {
            *input = (*conn, &bytes[range.clone()]);
        }
        let (inputs, parser) = (&inputs[..ranges.len()], &**parser);
        self.node.prefetch_parsed(inputs, parser);
        for (index, input) in inputs.iter().enumerate() {
            let parsed = Parsed { parser, index };
            self.node.receive_parsed(Now::default(), *input, parsed, &mut self.out);
            assert_eq!(self.out.take_consumed(), input.1.len());
        }
        self.reply(|bytes| replies.extend_from_slice(bytes));
        self.call(Event::TurnEnd { units: 0 });
    }
}

fn in_empty_directory(op: &FileOp) -> Result<FileOutput, FileError> {
    match op {
        FileOp::Open { mode: OpenMode::Read, .. } | FileOp::Read { .. } => {
            Err(FileError { kind: FileErrorKind::NotFound, text: "no such file".into() })
        }
        FileOp::Open { .. } => Ok(FileOutput::Opened { len: 0 }),
        _ => Ok(FileOutput::Done),
    }
}

/// Receives without sleeping, so that each thread stays on its core.
fn poll(channel: &Receiver<Batch>) -> Option<Batch> {
    loop {
        match channel.try_recv() {
            Err(TryRecvError::Empty) => hint::spin_loop(),
            received => return received.ok(),
        }
    }
}

fn median(mut values: [f64; ROUNDS]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[ROUNDS / 2]
}

fn main() {
    let mut executor = Executor::start();
    println!("command  depth  by connection, ns  parsed batches, ns  ratio");
    for (name, depth) in [("GET", 1), ("SET", 1), ("GET", 16), ("SET", 16)] {
        let clients = &mut Clients::new(name, depth);
        let rounds =
            [(); ROUNDS].map(|()| (executor.by_connection(clients), executor.by_batch(clients)));
        let (before, after) =
            (median(rounds.map(|times| times.0)), median(rounds.map(|times| times.1)));
        println!("{name:<7}  {depth:>5}  {before:>17.0}  {after:>18.0}  {:>5.2}", after / before);
    }
}
