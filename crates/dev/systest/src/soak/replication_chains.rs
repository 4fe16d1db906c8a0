//! Runs every three-server replication chain of Holdfast, Redis 7.0 and Valkey 9.1 through all
//! faults, under load.
//!
//! A table cell shows the full and partial syncs served by the first server, then by the second.
//! The datasets are compared after every step.

use super::Options;
use super::chain::{expectations, names, play};
use super::servers::{FullSync, sync_obstacle};
use anyhow::{Result, ensure};
use testkit::Program;

/// Runs the selected chains, and prints a row for each.
pub(crate) fn run(options: &Options) -> Result<()> {
    let sync = FullSync::for_interop(options)?;
    // A cell with a fault has two characters more.
    let width = |(name, cell): (&String, &String)| name.len().max(cell.len() + 2);
    let widths: Vec<usize> = names().iter().zip(&expectations()).map(width).collect();
    let print = |name: &str, cells: &[String]| {
        let cells = cells.iter().zip(&widths).map(|(cell, width)| format!("  {cell:<width$}"));
        println!("{name:<26}{}", cells.collect::<String>().trim_end());
    };
    let (mut rows, mut faults) = (0, Vec::new());
    println!("full+partial syncs given by the first, and by the second");
    print("first>second>third", &names());
    print("expected", &expectations());
    for programs in chains() {
        let name = programs.map(Program::name).join(">");
        if !name.contains(&options.only) {
            continue;
        }
        let reason = programs.windows(2).find_map(|pair| sync_obstacle(pair[0], pair[1]));
        if let Some(reason) = reason {
            println!("{name:<26}  skipped: {reason}");
            continue;
        }
        let (cells, wrong) = play(sync, programs);
        print(&name, &cells);
        rows += 1;
        faults.extend(wrong.into_iter().map(|fault| format!("{name}: {fault}")));
    }
    ensure!(rows != 0, "there is no such chain");
    super::report(&faults)
}

fn chains() -> impl Iterator<Item = [Program; 3]> {
    let all = Program::ALL;
    all.into_iter().flat_map(move |top| {
        all.into_iter().flat_map(move |middle| all.map(|leaf| [top, middle, leaf]))
    })
}
