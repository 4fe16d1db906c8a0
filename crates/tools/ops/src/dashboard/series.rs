//! The points of the charts.

use serde::Serialize;
use std::collections::VecDeque;
use survey::{Deployment, Node, Role};

/// Ten minutes, at one point a second.
const MAX_POINTS: usize = 600;

#[derive(Default)]
pub(crate) struct Series(VecDeque<Point>);

/// `None` leaves a gap in the chart.
struct Point {
    time: u64,
    /// Of the primaries only: a replica also counts the commands that it replicates.
    ops_per_sec: Option<u64>,
    used_memory: Option<u64>,
    lag_bytes: Option<u64>,
    command_us: Option<f64>,
    ping_us: Option<u64>,
}

/// A column for each field of the points.
#[derive(Serialize)]
pub(crate) struct SeriesJson {
    time: Vec<u64>,
    ops_per_sec: Vec<Option<u64>>,
    used_memory: Vec<Option<u64>>,
    lag_bytes: Vec<Option<u64>>,
    command_us: Vec<Option<f64>>,
    ping_us: Vec<Option<u64>>,
}

impl Series {
    pub(crate) fn add(&mut self, time: u64, deployment: &Deployment) {
        let nodes = || deployment.nodes.iter();
        let readings = || nodes().filter_map(Node::reading);
        let primaries = nodes().filter(|node| node.role == Role::Primary);
        let loads = primaries.filter_map(|node| node.reading()?.load);
        let load =
            loads.map(|load| (load.commands, load.busy_us)).reduce(|a, b| (a.0 + b.0, a.1 + b.1));
        let memory = readings().filter_map(|reading| reading.info.number("used_memory"));
        let mean = |(commands, busy_us): (f64, f64)| (busy_us / commands * 100.0).round() / 100.0;
        if self.0.len() == MAX_POINTS {
            self.0.pop_front();
        }
        self.0.push_back(Point {
            time,
            ops_per_sec: load.map(|(commands, _)| commands.round() as u64),
            used_memory: memory.reduce(u64::saturating_add),
            lag_bytes: nodes().filter_map(|node| deployment.lag(node)).max(),
            command_us: load.filter(|(commands, _)| *commands > 0.0).map(mean),
            ping_us: readings().map(|reading| reading.ping.as_micros() as u64).max(),
        });
    }

    pub(crate) fn json(&self) -> SeriesJson {
        SeriesJson {
            time: self.column(|point| point.time),
            ops_per_sec: self.column(|point| point.ops_per_sec),
            used_memory: self.column(|point| point.used_memory),
            lag_bytes: self.column(|point| point.lag_bytes),
            command_us: self.column(|point| point.command_us),
            ping_us: self.column(|point| point.ping_us),
        }
    }

    fn column<T>(&self, field: fn(&Point) -> T) -> Vec<T> {
        self.0.iter().map(field).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn old_points_are_dropped_and_unknown_values_are_gaps() {
        let mut series = Series::default();
        (0..1000).for_each(|time| series.add(time, &Deployment::default()));
        let json = client::json::value(&series.json());
        assert_eq!(json["time"], Value::from_iter(400..1000));
        assert_eq!(json["ops_per_sec"], Value::from_iter(vec![Value::Null; MAX_POINTS]));
    }
}
