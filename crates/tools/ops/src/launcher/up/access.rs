//! How clients reach a deployment of `up`: its password and, with `--tls`, its certificates.

use super::{Options, TIMEOUT};
use crate::shell::quote;
use client::{Connector, Credentials, TlsOptions};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{self, Path, PathBuf};

/// The subdirectory of the generated files.
const TLS_DIR: &str = "tls";

/// The credentials and transport of a deployment.
pub(super) struct Access {
    pub(super) connector: Connector,
    pub(super) tls: TlsOptions,
    /// Where the password is stored, if it was generated.
    password_file: Option<PathBuf>,
}

impl Access {
    /// With `--tls`, generates the certificates and the password that the options do not supply,
    /// or reuses those of an earlier start.
    pub(super) fn prepare(options: &Options) -> Result<Self, String> {
        let dir = options.dir.join(TLS_DIR);
        let failed = |error: io::Error| format!("cannot use {}: {error}", dir.display());
        let (mut tls, mut credentials) = (options.connection.tls(), super::credentials(options)?);
        let mut password_file = None;
        if tls.tls {
            let dir = path::absolute(&dir).map_err(failed)?;
            DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(failed)?;
            if [&tls.cert, &tls.key, &tls.cacert, &tls.cacertdir].iter().all(|file| file.is_none())
            {
                [tls.cacert, tls.cert, tls.key] = certificates(&dir).map_err(failed)?.map(Some);
            }
            if credentials.is_none() {
                let file = password_file.insert(dir.join("password"));
                credentials =
                    Some(Credentials { user: None, password: password(file).map_err(failed)? });
            }
        } else if dir.exists() {
            let dir = options.dir.display();
            return Err(format!(
                "{dir} holds a TLS deployment. Add --tls, or choose another --dir"
            ));
        }
        crate::launcher::check_server_files(&tls)?;
        let loaded = tls.load().map_err(|error| error.to_string())?;
        let connector = Connector { tls: loaded, ..Connector::new(credentials, TIMEOUT) };
        Ok(Access { connector, tls, password_file })
    }

    /// A shell command that runs `program` with the TLS options.
    pub(super) fn command(&self, program: &str) -> String {
        let args = if self.tls.tls { self.tls.to_args() } else { Vec::new() };
        args.iter().fold(program.into(), |command, word| command + " " + &quote(word))
    }

    /// As [`Access::command`], and with the password if it was generated.
    pub(super) fn command_with_password(&self, program: &str) -> String {
        let Some(file) = &self.password_file else { return self.command(program) };
        let file = quote(&file.display().to_string());
        format!("REDISCLI_AUTH=$(cat {file}) {}", self.command(program))
    }

    /// Prints where clients get the password, if there is one.
    pub(super) fn print_password_hint(&self) {
        if let Some(file) = &self.password_file {
            println!("The password is in {}.", file.display());
        } else if self.connector.credentials.is_some() {
            println!("Clients need the password: set REDISCLI_AUTH, or pass -a.");
        }
    }
}

/// The paths of the CA certificate, the shared certificate and its key, which are created if any
/// is missing. The CA's key is discarded, so that it can sign nothing else.
fn certificates(dir: &Path) -> io::Result<[String; 3]> {
    let paths = ["ca.crt", "node.crt", "node.key"].map(|name| dir.join(name));
    if !paths.iter().all(|path| path.exists()) {
        let authority = tls::Authority::new("Holdfast local CA").map_err(io::Error::other)?;
        let issued = authority.issue("holdfast").map_err(io::Error::other)?;
        for (path, text) in
            paths.iter().zip([authority.certificate(), issued.certificate, issued.key])
        {
            write_private(path, &text)?;
        }
    }
    Ok(paths.map(|path| path.display().to_string()))
}

/// Reads the password, after generating it if the file is missing.
fn password(file: &Path) -> io::Result<Vec<u8>> {
    if !file.exists() {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(io::Error::other)?;
        write_private(file, &format!("{:032x}\n", u128::from_le_bytes(random)))?;
    }
    match fs::read(file)?.trim_ascii_end() {
        // It would disable authentication.
        [] => Err(io::Error::other("the password file is empty; delete it to get a new password")),
        password => Ok(password.into()),
    }
}

fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use std::os::unix::fs::PermissionsExt;

    #[derive(Parser)]
    struct Up {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn generated_secrets_are_private_and_reused() {
        let dir = tempfile::tempdir().unwrap();
        let prepare = |more: &[&str]| {
            let words = [&["up", "--dir", dir.path().to_str().unwrap()], more].concat();
            Access::prepare(&Up::parse_from(words).options)
        };
        let secrets = ["tls/node.key", "tls/password"].map(|name| dir.path().join(name));
        let read = || secrets.each_ref().map(|path| fs::read(path).unwrap());
        let (first, before) = (prepare(&["--tls"]).unwrap(), read());
        assert_eq!(prepare(&["--tls"]).unwrap().connector.credentials, first.connector.credentials);
        assert_eq!(read(), before);
        for path in &secrets {
            assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        assert!(prepare(&[]).err().unwrap().contains("Add --tls"));
        assert!(prepare(&["--tls", "--cert", "own.crt"]).err().unwrap().contains("--key"));
    }
}
