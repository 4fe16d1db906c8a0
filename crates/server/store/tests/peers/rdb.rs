//! RDB compatibility with a real Redis, in [`interop`].

mod interop;
