//! The `user` directive.

use session::acl::Acl;
use std::collections::BTreeSet;

const DUPLICATE: &str = "Error in user declaration: Duplicate user found. A user can only be \
    defined once in config files";

const WITH_FILE: &str = "'user' lines and 'aclfile' exclude each other: define either an ACL file \
    or declare users directly in the configuration file, but not both";

/// A `user` line.
pub(crate) struct UserLine {
    name: Vec<u8>,
    rules: Vec<Vec<u8>>,
    /// Identifies the file that it is in.
    file: usize,
    /// The fatal error for this line, without the reason.
    error_prefix: String,
}

impl UserLine {
    pub(crate) fn new(name: &[u8], rules: &[&[u8]], file: usize, error_prefix: String) -> Self {
        let rules = rules.iter().map(|rule| rule.to_vec()).collect();
        UserLine { name: name.into(), rules, file, error_prefix }
    }
}

/// Creates the users. A line may override one of another file, because CONFIG REWRITE copies
/// included users into the main file.
pub(crate) fn declare_users(lines: &[UserLine], acl: &mut Acl) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for UserLine { name, rules, file, error_prefix } in lines {
        if !acl.file.is_empty() {
            return Err(format!("{error_prefix}{WITH_FILE}"));
        }
        if !seen.insert((file, name)) {
            return Err(format!("{error_prefix}{DUPLICATE}"));
        }
        let rules: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
        acl.declare_user(name, &rules).map_err(|invalid| {
            let rule = invalid.unknown_name().map_or(String::new(), |rule| format!(" '{rule}'"));
            format!("{error_prefix}Error in user declaration{rule}: {}", invalid.error)
        })?;
    }
    Ok(())
}
