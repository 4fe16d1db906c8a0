//! Starts whole deployments on one host, for trying Holdfast out and for development.
//!
//! [`up`] supervises its servers in the foreground; [`local`] is Redis's `create-cluster` script.
#![forbid(unsafe_code)]

pub mod local;
pub mod up;

use tool_client::{ConnectionOptions, Credentials};

/// The credentials for servers that are started with these directives: from a connection option,
/// from `--requirepass` or from REDISCLI_AUTH, in this order.
fn credentials(
    options: &ConnectionOptions,
    directives: &[String],
) -> Result<Option<Credentials>, String> {
    match requirepass(directives).filter(|_| !options.has_password()) {
        Some(password) => Ok(Some(Credentials { user: None, password: password.into() })),
        None => {
            let connector = options.connector(std::time::Duration::ZERO);
            Ok(connector.map_err(|error| error.to_string())?.credentials)
        }
    }
}

/// The value of the last `--requirepass`.
fn requirepass(directives: &[String]) -> Option<&str> {
    let pair = directives.windows(2).rfind(|pair| pair[0].eq_ignore_ascii_case("--requirepass"));
    pair.map(|pair| pair[1].as_str()).filter(|password| !password.is_empty())
}
