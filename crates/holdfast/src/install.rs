//! `holdfast install`: copies the binary, links Redis's program names to it and writes sample
//! configuration files.

use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// Options of `holdfast install`
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Directory in which to create bin/ and share/
    #[arg(long, value_name = "DIR")]
    prefix: PathBuf,
}

/// Program names that are symlinked to this binary.
const NAMES: [&str; 16] = [
    "create-cluster",
    "nutcracker",
    "redis-benchmark",
    "redis-check-aof",
    "redis-check-rdb",
    "redis-cli",
    "redis-sentinel",
    "redis-server",
    "redis-trib",
    "redis-trib.rb",
    "valkey-benchmark",
    "valkey-check-aof",
    "valkey-check-rdb",
    "valkey-cli",
    "valkey-sentinel",
    "valkey-server",
];

const SHARE: [(&str, &str); 6] = [
    ("redis.conf", include_str!("share/redis.conf")),
    ("sentinel.conf", include_str!("share/sentinel.conf")),
    ("nutcracker.yml", include_str!("share/nutcracker.yml")),
    ("nutcracker.init", include_str!("share/nutcracker.init")),
    ("holdfast-vip", include_str!("share/holdfast-vip")),
    ("README", include_str!("share/README")),
];

/// Whether `program` is one of the names that this binary emulates.
pub(crate) fn is_alias(program: &str) -> bool {
    NAMES.contains(&program)
}

/// Installs the binary, the symlinks and the sample files. A sample file with different content is
/// assumed to have been edited and is kept.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let (bin, share) = (options.prefix.join("bin"), options.prefix.join("share"));
    for dir in [&bin, &share] {
        fs::create_dir_all(dir).map_err(|error| named(dir, &error))?;
    }
    let program = bin.join("holdfast");
    let fresh = NamedTempFile::new_in(&bin).map_err(|error| named(&bin, &error))?;
    // The file is closed first, because a program that is open for writing cannot be run.
    let fresh = fresh.into_temp_path();
    // A running executable cannot be overwritten, but it can be replaced by a rename.
    let executable = std::env::current_exe().map_err(|error| error.to_string())?;
    fs::copy(executable, &fresh).map_err(|error| named(&program, &error))?;
    fresh.persist(&program).map_err(|failure| named(&program, &failure.error))?;
    for name in NAMES {
        let link = bin.join(name);
        match fs::remove_file(&link) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(named(&link, &error));
            }
            _ => symlink("holdfast", &link).map_err(|error| named(&link, &error))?,
        }
    }
    for (name, text) in SHARE {
        let path = share.join(name);
        match fs::read(&path) {
            Ok(old) if old != text.as_bytes() => println!("kept {}", path.display()),
            _ => fs::write(&path, text).map_err(|error| named(&path, &error))?,
        }
        if text.starts_with("#!") {
            let mode = fs::Permissions::from_mode(0o755);
            fs::set_permissions(&path, mode).map_err(|error| named(&path, &error))?;
        }
    }
    println!("Installed in {}: add {} to PATH.", options.prefix.display(), bin.display());
    Ok(())
}

fn named(path: &Path, error: &io::Error) -> String {
    format!("{}: {error}", path.display())
}
