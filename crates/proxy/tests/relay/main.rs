//! A relay between clients and servers that say what a test wants, on virtual time.

mod moving;
mod pools;
mod requests;
mod retries;
mod rig;
