//! Loads `aclfile` at startup, before any port is open.

use config::Config;

/// Replaces the users with those of `aclfile`, if it is set. The path is relative to `dir`.
pub(super) fn load(config: &mut Config) -> Result<(), String> {
    let acl = &mut config.admission.acl;
    if acl.file.is_empty() {
        return Ok(());
    }
    let text = super::settings::read_text(acl.file.as_ref()).map_err(|error| {
        format!("Error loading ACLs, opening file '{}': {}", acl.file, client::reason(&error))
    });
    text.and_then(|text| acl.load(&text))
        .map_err(|why| format!("Aborting Redis startup because of ACL errors: {why}"))
}
