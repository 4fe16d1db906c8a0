//! Tells the node which files wait for an operator, so that INFO and `holdfast doctor` show them.

use super::cluster_bus::NODE;
use config::Config;
use driver::Mailboxes;
use node::SetAsideFiles;
use std::time::Duration;
use std::{fs, io, path, thread};

const INTERVAL: Duration = Duration::from_secs(2);

/// Starts a thread that lists the directories, because a slow disk must not delay the node.
pub(super) fn watch(config: &Config, post: Mailboxes) -> io::Result<()> {
    let (dbfilename, aof_directory) = (config.dbfilename.clone(), config.aof.dirname.clone());
    let watch = move || {
        let mut known = SetAsideFiles::default();
        loop {
            let found = find(&dbfilename, &aof_directory);
            if found != known {
                post.send(NODE, NODE, Box::new(found.clone()));
                known = found;
            }
            thread::sleep(INTERVAL);
        }
    };
    thread::Builder::new().name("set-aside files".into()).spawn(move || {
        driver::affinity::join(driver::affinity::Group::Background);
        driver::allocator::counted(watch);
    })?;
    Ok(())
}

/// The working directory is `dir`, also after CONFIG SET.
fn find(dbfilename: &str, aof_directory: &str) -> SetAsideFiles {
    let entries = [".", aof_directory].into_iter().flat_map(fs::read_dir).flatten().flatten();
    let mut paths: Vec<String> = entries
        .filter(|entry| SetAsideFiles::includes(&entry.file_name().to_string_lossy(), dbfilename))
        .filter_map(|entry| Some(path::absolute(entry.path()).ok()?.display().to_string()))
        .collect();
    paths.sort();
    SetAsideFiles(paths)
}
