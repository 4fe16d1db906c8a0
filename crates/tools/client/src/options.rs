//! The connection options that every tool accepts.
//!
//! Tools with arguments of their own flatten [`ConnectionOptions`] into clap. Those that imitate a
//! Redis program parse their arguments by hand and call [`ConnectionOptions::set`].

use crate::{Address, Connector, Credentials, TlsOptions, Uri, UriError, password};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;
use std::{env, io};

/// The parsed authentication, URI and TLS options.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "Connection options", about = None, long_about = None)]
pub struct ConnectionOptions {
    /// Password. The environment variable REDISCLI_AUTH keeps it out of the process list
    #[arg(short = 'a', long, value_name = "PASSWORD", allow_hyphen_values = true)]
    #[arg(overrides_with = "pass")]
    pass: Option<OsString>,
    /// User to authenticate as, instead of the default user
    #[arg(long, value_name = "NAME", overrides_with = "user")]
    user: Option<OsString>,
    /// Address and credentials: redis://[[USER:]PASSWORD@]HOST[:PORT], or rediss:// for TLS
    #[allow(rustdoc::broken_intra_doc_links, reason = "help text")]
    #[arg(short = 'u', value_name = "URI", value_parser = |text: &str| Uri::parse(text.as_bytes()))]
    uri: Option<Uri>,
    /// Prompt for the password
    #[arg(long)]
    askpass: bool,
    /// Do not warn of a password on the command line
    #[arg(long)]
    no_auth_warning: bool,
    #[command(flatten)]
    tls: TlsOptions,
}

/// Why the options yield no connector.
#[derive(Debug, thiserror::Error)]
pub enum OptionsError {
    /// A prompt failed.
    #[error(transparent)]
    Prompt(#[from] password::PromptError),
    /// A TLS option or its file is invalid.
    #[error("{0}")]
    Tls(String),
}

impl ConnectionOptions {
    /// The options that are followed by a value.
    pub const WITH_VALUE: [&str; 11] = [
        "-a",
        "--pass",
        "--user",
        "-u",
        "--cacert",
        "--cacertdir",
        "--cert",
        "--key",
        "--sni",
        "--tls-ciphers",
        "--tls-ciphersuites",
    ];

    /// Whether `name` is one of the connection options.
    pub fn is_option(name: &str) -> bool {
        Self::WITH_VALUE.contains(&name) || Self::default().set_flag(name)
    }

    /// Takes an option without a value, and returns whether `name` is one.
    pub fn set_flag(&mut self, name: &str) -> bool {
        match name {
            "--askpass" => self.askpass = true,
            "--no-auth-warning" => self.no_auth_warning = true,
            "--tls" => self.tls.tls = true,
            "--insecure" => self.tls.insecure = true,
            _ => return false,
        }
        true
    }

    /// Takes one of [`Self::WITH_VALUE`]. A later option overrides an earlier one.
    pub fn set(&mut self, name: &str, value: &[u8]) -> Result<(), UriError> {
        if let Some(option) = self.tls.value_mut(name) {
            *option = Some(String::from_utf8_lossy(value).into());
            return Ok(());
        }
        match name {
            "-u" => {
                let uri = Uri::parse(value)?;
                self.user = uri.user.clone().map(OsString::from_vec).or(self.user.take());
                self.pass = uri.password.clone().map(OsString::from_vec).or(self.pass.take());
                self.tls.tls |= uri.tls;
                self.uri = Some(uri);
            }
            "--user" => self.user = Some(OsString::from_vec(value.to_vec())),
            _ => self.pass = Some(OsString::from_vec(value.to_vec())),
        }
        Ok(())
    }

    /// The last `-u`.
    pub fn uri(&self) -> Option<&Uri> {
        self.uri.as_ref()
    }

    /// The address in `-u`, for tools that take a list of nodes.
    pub fn address(&self) -> Result<Option<Address>, UriError> {
        self.uri.as_ref().map(Uri::address).transpose()
    }

    /// The TLS options; `rediss://` counts as `--tls`.
    pub fn tls(&self) -> TlsOptions {
        let tls = self.tls.tls || self.uri.as_ref().is_some_and(|uri| uri.tls);
        TlsOptions { tls, ..self.tls.clone() }
    }

    /// The user and the TLS options as arguments for another command. They include no password.
    pub fn to_args(&self) -> Vec<String> {
        let mut args = Some(self.tls()).filter(|tls| tls.tls).unwrap_or_default().to_args();
        if let Some(user) = &self.user {
            args.extend(["--user".into(), user.to_string_lossy().into()]);
        }
        args
    }

    /// Whether an option supplies the password, as opposed to the environment.
    pub fn has_password(&self) -> bool {
        self.askpass || self.password().is_some()
    }

    /// Prints redis-cli's warning if the password is on the command line.
    pub fn warn_of_password(&self) {
        const WARNING: &str = "Warning: Using a password with '-a' or '-u' option on the command \
                               line interface may not be safe.\n";
        if self.password().is_some() && !self.no_auth_warning {
            // A closed standard error stops nothing.
            let _ = io::Write::write_all(&mut io::stderr(), WARNING.as_bytes());
        }
    }

    /// A connector with the credentials and the TLS options.
    pub fn connector(&self, timeout: Duration) -> Result<Connector, OptionsError> {
        Ok(Connector { tls: self.tls().load()?, ..Connector::new(self.credentials()?, timeout) })
    }

    /// The user, and the password from the prompt, the command line or REDISCLI_AUTH, in this
    /// order.
    pub fn credentials(&self) -> Result<Option<Credentials>, password::PromptError> {
        let password = if self.askpass {
            Some(password::ask("Please input password: ")?)
        } else {
            self.password().or_else(|| env::var_os("REDISCLI_AUTH").map(OsString::into_vec))
        };
        let user = self.user.clone().map(OsString::into_vec);
        let user = user.or_else(|| self.uri.as_ref()?.user.clone());
        // That variable names the user of REDISCLI_AUTH, and of no other password.
        let variable = env::var_os("HOLDFAST_USER").filter(|_| !self.has_password());
        let user = user.or(variable.map(OsString::into_vec));
        // `redis://:password@host` has an empty user, which means the default user.
        let user = user.filter(|user| !user.is_empty());
        Ok(password.map(|password| Credentials { user, password }))
    }

    fn password(&self) -> Option<Vec<u8>> {
        let password = self.pass.clone().map(OsString::into_vec);
        password.or_else(|| self.uri.as_ref()?.password.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Tool {
        #[command(flatten)]
        connection: ConnectionOptions,
    }

    fn credentials(options: &ConnectionOptions) -> Credentials {
        options.connector(Duration::ZERO).unwrap().credentials.unwrap()
    }

    #[test]
    fn both_parsers_read_the_same_tls_options() {
        let line = "--cacert a --cacertdir b --cert c --key d --sni e --tls-ciphers f \
                    --tls-ciphersuites g";
        let words: Vec<&str> = line.split(' ').chain(["-u", "rediss://h"]).collect();
        let mut by_hand = ConnectionOptions::default();
        words.chunks(2).for_each(|pair| by_hand.set(pair[0], pair[1].as_bytes()).unwrap());
        let by_clap = Tool::parse_from([&["tool"], &words[..]].concat()).connection;
        for options in [by_hand, by_clap] {
            assert_eq!(options.tls().to_args().join(" "), format!("--tls {line}"));
        }
    }

    #[test]
    fn both_parsers_read_the_same_credentials() {
        for (line, user, password) in [
            ("-a -x", None, "-x"),
            ("--user ann --pass x", Some("ann"), "x"),
            ("-u redis://ann:x%40@h", Some("ann"), "x@"),
            ("-u redis://:x@h", None, "x"),
            ("-u redis://ann:x@h -a y", Some("ann"), "y"),
            ("-a y -u redis://h", None, "y"),
            ("-a x --user al -a y --user ann", Some("ann"), "y"),
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            let mut by_hand = ConnectionOptions::default();
            words.chunks(2).for_each(|pair| by_hand.set(pair[0], pair[1].as_bytes()).unwrap());
            let by_clap = Tool::parse_from([&["tool"], &words[..]].concat()).connection;
            let expected = Credentials { user: user.map(Vec::from), password: password.into() };
            assert_eq!(credentials(&by_hand), expected, "{line}");
            assert_eq!(credentials(&by_clap), expected, "{line}");
        }
    }
}
