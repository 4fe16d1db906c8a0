//! Fixtures for the tests of `holdfast dashboard` and `holdfast doctor`.

use anyhow::ensure;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use testkit::{Process, TIMEOUT, TestDir, holdfast_command, retry};

pub(crate) fn local(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// The exit status and the report of `doctor --json`.
pub(crate) fn doctor(port: u16, options: &[&str]) -> (i32, Value) {
    let mut command = holdfast_command(&["doctor", "--json", &local(port)]);
    let output = command.args(options).env_remove("REDISCLI_AUTH").output().unwrap();
    let report = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code().unwrap(), report)
}

/// One field of each element of a list.
pub(crate) fn column<'v>(list: &'v Value, field: &str) -> Vec<&'v str> {
    list.as_array().unwrap().iter().filter_map(|item| item[field].as_str()).collect()
}

/// The node of a report or state that listens on this port.
pub(crate) fn node(state: &Value, port: u16) -> &Value {
    let mut nodes = state["nodes"].as_array().unwrap().iter();
    nodes.find(|node| node["address"] == local(port)).unwrap_or(&Value::Null)
}

/// A client of a dashboard's HTTP interface.
#[derive(Clone)]
pub(crate) struct Page {
    pub(crate) address: String,
    pub(crate) token: String,
}

impl Page {
    /// Starts `holdfast dashboard` for the node on this port.
    pub(crate) fn start(dir: &TestDir, port: u16, options: &[&str]) -> (Process, Page) {
        let mut command = holdfast_command(&["dashboard", &local(port), "--port", "0"]);
        command.args(options).env_remove("REDISCLI_AUTH");
        let mut process = dir.spawn(command);
        process.wait_for_log("http://").unwrap();
        let page = Page::printed_by(&process);
        (process, page)
    }

    /// The page whose URL is in the output of a process.
    pub(crate) fn printed_by(process: &Process) -> Page {
        let log = process.log();
        let url = log.lines().find_map(|line| Some(line.split_once("http://")?.1)).unwrap();
        let (address, rest) = url.split_once('/').unwrap();
        Page { address: address.into(), token: rest.trim_start_matches("#token=").into() }
    }

    /// Sends a request with these header lines, and returns the status and the whole response.
    pub(crate) fn raw(&self, line: &str, headers: &str, body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        let framing = format!("Connection: close\r\nContent-Length: {}", body.len());
        let request = format!("{line} HTTP/1.1\r\n{headers}\r\n{framing}\r\n\r\n{body}");
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        (response[9..12].parse().unwrap(), response)
    }

    pub(crate) fn request(&self, line: &str, body: &Value) -> (u16, Value) {
        let headers = format!("Host: {}\r\nAuthorization: Bearer {}", self.address, self.token);
        let (status, response) = self.raw(line, &headers, &body.to_string());
        (status, serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap())
    }

    /// Returns the first state that satisfies `holds`.
    #[track_caller]
    pub(crate) fn wait(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        retry(what, TIMEOUT, || {
            let (status, mut state) = self.request("GET /api/state", &Value::Null);
            ensure!(status == 200, "{state}");
            if holds(&state) {
                return Ok(state);
            }
            state["series"].take();
            anyhow::bail!("{state:#}")
        })
    }

    /// Plans an action, once the dashboard has seen the effects of earlier ones.
    #[track_caller]
    pub(crate) fn plan(&self, action: &Value) -> Value {
        retry("the action can be planned", TIMEOUT, || {
            let (status, plan) = self.request("POST /api/plan", action);
            ensure!(status == 200, "{plan}");
            Ok(plan)
        })
    }

    /// Plans and runs an action, which must succeed. Returns the plan's text and the job.
    #[track_caller]
    pub(crate) fn act(&self, action: &Value) -> (String, Value) {
        let plan = self.plan(action);
        assert_eq!(self.request("POST /api/run", &json!({"id": plan["id"]})), (200, json!({})));
        let job =
            self.wait("the job ends", |state| state["job"]["state"] != "running")["job"].take();
        assert_eq!((&job["id"], &job["state"]), (&plan["id"], &json!("done")), "{job:#}");
        (plan["lines"].to_string(), job)
    }
}
