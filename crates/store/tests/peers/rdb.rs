//! The saved form: round trips, damage, and, in [`interop`], a real Redis.

mod interop;
