//! `holdfast backup`: saves the snapshots and writes of any deployment in a directory or bucket,
//! and restores them into a running deployment of any shape. `holdfast mirror` does both at once.
#![forbid(unsafe_code)]

mod archive;
mod clock;
mod command;
mod create;
mod encryption;
mod failover;
mod follow;
mod list;
mod loss;
mod manifest;
mod memory;
mod metrics;
pub mod mirror;
mod pin;
mod primaries;
mod progress;
mod replay;
mod restore;
mod retention;
mod schedule;
mod segment;
mod settings;
mod snapshot;
mod timeline;

use archive::Archive;
use encryption::{Identities, Keys, Recipients};
use primaries::Seed;
use std::io::{self, Write};
use survey::Target;

/// The arguments of `holdfast backup`.
#[derive(clap::Args)]
pub struct Options {
    #[command(subcommand)]
    action: Action,
}

#[derive(clap::Subcommand)]
enum Action {
    /// Save a server, Sentinel group, replica set or cluster
    #[command(allow_missing_positional = true)]
    Create {
        #[command(flatten)]
        source: Deployment,
        #[command(flatten)]
        location: Location,
        #[command(flatten)]
        schedule: schedule::Options,
        #[command(flatten)]
        recipients: Recipients,
    },
    /// Show the times that a location can restore
    List {
        #[command(flatten)]
        location: Location,
        /// Show each FLUSHALL, FLUSHDB and SWAPDB instead
        #[arg(long)]
        events: bool,
        /// Print them as JSON
        #[arg(long)]
        json: bool,
    },
    /// Read and check every backup in a location
    Verify {
        #[command(flatten)]
        location: Location,
        #[command(flatten)]
        identities: Identities,
    },
    /// Restore a backup into a running deployment
    Restore(restore::Options),
    /// Restore into a temporary server, and compare the result with the source's snapshots
    Rehearse(restore::rehearsal::Options),
    /// The server of a rehearsal
    #[command(hide = true)]
    TemporaryServer,
}

#[derive(clap::Args)]
#[command(about = None, long_about = None)]
struct Location {
    /// A directory, or s3://BUCKET/PREFIX with the AWS_* environment variables
    location: String,
}

#[derive(clap::Args)]
#[command(about = None, long_about = None)]
struct Deployment {
    #[command(flatten)]
    target: Target,
    /// Name of the primary, if the Sentinels monitor several
    #[arg(long, value_name = "NAME")]
    master: Option<String>,
}

/// Why a backup or restore has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The location is invalid.
    #[error(transparent)]
    Location(#[from] object_storage::OpenError),
    /// A file cannot be read or written, or is damaged.
    #[error("{}: {}", .0, client::reason(.1))]
    File(String, io::Error),
    /// A server has failed or refused. The text names it.
    #[error("{0}")]
    Server(String),
    /// Nothing was done, for this reason.
    #[error("{0}")]
    Refused(String),
    /// A restore has changed its target, and then failed.
    #[error(
        "{0}\nThe target has only part of the data. Run the restore again: without --replace to \
         continue it, or with --replace to start again."
    )]
    Interrupted(Box<Error>),
    /// A command that retries other errors cannot continue.
    #[error(transparent)]
    Fatal(Box<Error>),
}

impl Error {
    fn refused(why: impl std::fmt::Display) -> Self {
        Error::Refused(why.to_string())
    }

    /// Whether a file is missing or damaged. Any other failure to read it says nothing about it.
    fn is_lost_file(&self) -> bool {
        let lost = [io::ErrorKind::NotFound, io::ErrorKind::InvalidData];
        matches!(self, Error::File(_, error) if lost.contains(&error.kind()))
    }

    fn fatal(self) -> Self {
        Error::Fatal(Box::new(self))
    }
}

impl From<command::Malformed> for Error {
    fn from(error: command::Malformed) -> Self {
        Error::refused(format_args!("a segment of the log is damaged: {error}"))
    }
}

type Result<T> = std::result::Result<T, Error>;

/// Asks the operator to confirm what has been printed.
fn ask() -> Result<bool> {
    print!("Proceed? (type 'yes' to accept): ");
    let mut answer = String::new();
    let read = io::stdout().flush().and_then(|()| io::stdin().read_line(&mut answer));
    read.map_err(|error| Error::File("the terminal".into(), error))?;
    Ok(answer.trim() == "yes")
}

/// A backup has all the data, and its directory may have existed with wider permissions. The
/// library that writes the files takes no mode, so this changes the umask of the process.
fn deny_files_to_others() {
    use rustix::{fs::Mode, process::umask};
    let given = umask(Mode::RWXO);
    umask(given | Mode::RWXO);
}

/// Runs a subcommand, and returns whether every backup that it has read is valid.
///
/// # Errors
/// See [`Error`].
pub fn run(options: &Options) -> Result<bool> {
    deny_files_to_others();
    match &options.action {
        Action::Create { source, location, schedule, recipients } => {
            let seed = Seed::new(source).inspect_err(|_| {
                if schedule.follow {
                    follow::store_left_over(&location.location);
                }
            })?;
            let keys = recipients.load()?;
            let archive = Archive::open(&location.location, true, keys)?;
            archive.check_not_mirror()?;
            create::check_encryption(&archive)?;
            if schedule.follow {
                schedule::run(seed, archive, schedule).map(|never| match never {})
            } else {
                create::run(&seed, &archive).map(|()| true)
            }
        }
        Action::List { location, events, json } => {
            let archive = Archive::open(&location.location, false, Keys::default())?;
            if *events { list::events(&archive, *json) } else { list::backups(&archive, *json) }
        }
        Action::Verify { location, identities } => {
            list::verify(&Archive::open(&location.location, false, identities.load()?)?)
        }
        Action::Rehearse(options) => restore::rehearsal::run(options),
        Action::TemporaryServer => Err(restore::temporary_server::exec()),
        Action::Restore(options) => restore::run(options).map(|()| true),
    }
}
