//! The tools that operate whole deployments.
//!
//! Each module uses only those before it: [`doctor`] checks a deployment, [`lossless`],
//! [`cluster`], [`scale`] and [`tls_mode`] change one, [`dashboard`] shows it, and [`launcher`]
//! runs one. Whatever deletes data needs a proof from [`transfer::discard`].
#![forbid(unsafe_code)]

pub mod cluster;
pub mod dashboard;
pub mod doctor;
pub mod launcher;
pub mod lossless;
pub mod scale;
mod shell;
pub mod tls_mode;
