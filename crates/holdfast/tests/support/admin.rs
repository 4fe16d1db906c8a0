//! Fixtures for the tests in the modules named `admin`.

use testkit::client::Client;
use testkit::{Outcome, Program, Server, ServerOptions, holdfast_command, ports};

/// Nodes from which a test creates a cluster.
pub(crate) struct Nodes {
    pub(crate) port: u16,
    pub(crate) nodes: Vec<Server>,
}

impl Nodes {
    pub(crate) fn start(program: Program, count: u16) -> Self {
        let port = ports::reserve_range(10);
        let start = |port| ServerOptions::new(program).port(port).cluster_node(2000).start();
        Nodes { port, nodes: (port..port + count).map(start).collect() }
    }

    /// Creates a cluster from the first three nodes.
    pub(crate) fn cluster(program: Program, count: u16) -> Self {
        let nodes = Self::start(program, count);
        let all: Vec<String> = (0..3).map(|index| nodes.at(index)).collect();
        let (code, said) = nodes.tool(&format!("create --yes {}", all.join(" ")));
        assert_eq!(code, 0, "{said}");
        nodes
    }

    pub(crate) fn at(&self, index: u16) -> String {
        format!("127.0.0.1:{}", self.port + index)
    }

    pub(crate) fn query(&self, index: u16, line: &str) -> String {
        Client::connect(self.port + index).line(line)
    }

    pub(crate) fn id(&self, index: u16) -> String {
        self.query(index, "CLUSTER MYID")
    }

    /// Runs `holdfast cluster` with these arguments; returns its exit status and output.
    pub(crate) fn tool(&self, line: &str) -> (i32, String) {
        self.answered(line, "")
    }

    /// The same, with answers to its prompts.
    pub(crate) fn answered(&self, line: &str, answers: &str) -> (i32, String) {
        let mut command = holdfast_command(&["cluster"]);
        let outcome = Outcome::with_input(command.args(line.split_whitespace()), answers);
        (outcome.code.unwrap_or(-1), outcome.text())
    }

    /// Asserts the exit status, and that the output contains the given text.
    pub(crate) fn expect(&self, code: i32, line: &str, text: &str) -> String {
        let (status, said) = self.tool(line);
        assert_eq!(status, code, "{line}: {said}");
        assert!(said.contains(text), "{line}: no {text:?} in {said}");
        said
    }

    /// Writes keys to the cluster, each to the node that owns it.
    pub(crate) fn fill(&self, keys: u32) {
        let mut command = holdfast_command(&["cli", "-c", "-p", &self.port.to_string()]);
        let lines: String = (0..keys).map(|n| format!("set key:{n} {n}\n")).collect();
        Outcome::with_input(&mut command, lines).assert_code(0);
    }

    /// How many keys all of these nodes have.
    pub(crate) fn keys(&self, indexes: &[u16]) -> u32 {
        indexes
            .iter()
            .map(|index| Client::connect(self.port + index).integer("DBSIZE") as u32)
            .sum()
    }
}

pub(crate) fn interrupted(nodes: &Nodes) {
    let (seed, a, c) = (nodes.at(0), nodes.id(0), nodes.id(2));
    // Slot 12182 is the third's.
    for key in ["{foo}1", "{foo}2", "{foo}3"] {
        assert_eq!(nodes.query(2, &format!("SET {key} 1")), "+OK");
    }
    nodes.query(0, &format!("CLUSTER SETSLOT 12182 IMPORTING {c}"));
    nodes.query(2, &format!("CLUSTER SETSLOT 12182 MIGRATING {a}"));
    let port = nodes.port;
    assert_eq!(nodes.query(2, &format!("MIGRATE 127.0.0.1 {port} {{foo}}1 0 5000 COPY")), "+OK");
    assert_eq!(nodes.query(2, &format!("MIGRATE 127.0.0.1 {port} {{foo}}2 0 5000")), "+OK");
    let said = nodes.expect(1, &format!("check {seed}"), "has slots in migrating state 12182.");
    assert!(said.contains("has slots in importing state 12182."), "{said}");
    let reshard = format!("reshard {seed} --from all --to {a} --slots 1 --yes");
    nodes.expect(1, &reshard, "*** Please fix your cluster problems before resharding");
    let said = nodes.expect(0, &format!("fix {seed}"), "Case 1: Moving slot 12182 from");
    // The first key is on both nodes, as when a migration is interrupted at the worst moment.
    assert!(said.contains("*** Target key exists"), "{said}");
    assert_eq!((nodes.keys(&[0]), nodes.keys(&[2])), (3, 0));
    nodes.expect(0, &format!("check {seed}"), "[OK] All 16384 slots covered.");

    // The target has a key that it never acknowledged, and has forgotten the migration after its
    // restart. It gets the other keys too, since clients would miss the migrated ones if the slot
    // were closed first.
    let (b, to) = (nodes.id(1), nodes.port + 1);
    nodes.query(1, &format!("CLUSTER SETSLOT 12182 IMPORTING {a}"));
    nodes.query(0, &format!("CLUSTER SETSLOT 12182 MIGRATING {b}"));
    assert_eq!(nodes.query(0, &format!("MIGRATE 127.0.0.1 {to} {{foo}}1 0 5000 COPY")), "+OK");
    assert_eq!(nodes.query(0, "INCR {foo}1"), ":2");
    assert_eq!(nodes.query(0, &format!("MIGRATE 127.0.0.1 {to} {{foo}}2 0 5000")), "+OK");
    nodes.query(1, "CLUSTER SETSLOT 12182 STABLE");
    let said = nodes.expect(0, &format!("fix {seed}"), "Keys(s):\n    - {foo}1\n[WARNING]");
    assert!(said.contains("Case 1: Moving slot 12182") && said.contains("Replacing"), "{said}");
    assert_eq!((nodes.keys(&[0]), nodes.keys(&[1])), (0, 3));
    assert_eq!(nodes.query(1, "GET {foo}1"), "2", "what the owner served counts");

    // A slot that is importing, but that no node is migrating.
    nodes.query(2, &format!("CLUSTER SETSLOT 12182 IMPORTING {b}"));
    nodes.expect(1, &format!("check {seed}"), "The following slots are open: 12182.");
    nodes.expect(0, &format!("fix {seed}"), "Setting 12182 as STABLE in");

    // Unreachable keys: if the owner has the same key with another value, the operator must decide.
    let port = nodes.port;
    nodes.query(0, &format!("CLUSTER SETSLOT 12182 IMPORTING {b}"));
    for key in 1..=3 {
        let line = format!("MIGRATE 127.0.0.1 {port} {{foo}}{key} 0 5000 COPY");
        assert_eq!(nodes.query(1, &line), "+OK");
    }
    nodes.query(0, "CLUSTER SETSLOT 12182 STABLE");
    nodes.query(1, "DEL {foo}2");
    nodes.query(1, "INCR {foo}3");
    let search = format!("fix {seed} --search-multiple-owners");
    let said = nodes.expect(1, &search, "1 key(s) on non-owner nodes differ");
    assert!(said.contains(&format!("    - {{foo}}3 at {seed}")), "{said}");
    assert_eq!((nodes.keys(&[0]), nodes.keys(&[1])), (1, 3), "the others were brought, or gone");
    nodes.expect(0, &format!("{search} --cluster-replace"), "Setting 12182 as STABLE in");
    assert_eq!((nodes.keys(&[0]), nodes.query(1, "GET {foo}3")), (0, String::from("1")));

    // Unassigned slots.
    for index in 0..3 {
        assert_eq!(nodes.query(index, "CLUSTER DELSLOTS 7 8 12182"), "+OK");
    }
    nodes.expect(1, &format!("check {seed}"), "[ERR] Not all 16384 slots are covered by nodes.");
    let (code, said) = nodes.answered(&format!("fix {seed}"), "no\n");
    assert!(code == 1 && said.contains("[7-8]"), "{said}");
    assert!(said.contains("The input ended before"), "{said}");
    let said = nodes.expect(0, &format!("fix --yes {seed}"), "Covering slot 12182 with");
    assert!(said.contains("have keys in just one node"), "{said}");
    nodes.expect(0, &format!("check {seed} --search-multiple-owners"), "No multiple owners found");
    assert_eq!(nodes.keys(&[0, 1, 2]), 3);
}
