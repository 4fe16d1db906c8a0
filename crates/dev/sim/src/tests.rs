//! Tests that the simulated driver meets the driver contract and that its faults are realistic.

mod conformance;
mod faults;
