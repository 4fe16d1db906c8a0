//! Failovers by one Sentinel with quorum 1, on virtual time, over mock servers.

mod history;
mod hostnames;
mod manual;
mod promotion;
mod restarts;
mod world;
