//! The tools that operate whole deployments.
//!
//! Each module uses only those before it: [`doctor`] surveys a deployment, [`lossless`],
//! [`cluster`] and [`scale`] change one, [`backup`] saves and restores it,
//! [`dashboard`] shows it, and [`launcher`] runs one. Whatever deletes data needs a proof from
//! [`discard`].
#![forbid(unsafe_code)]

pub mod backup;
pub mod cluster;
pub mod dashboard;
pub mod discard;
pub mod doctor;
pub mod launcher;
pub mod lossless;
pub mod scale;
mod transfer;
