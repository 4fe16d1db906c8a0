//! Applies the saved settings of the server's deployment before the server starts.

use config::Config;
use driver::LogSink;
use machine::Level;
use node::SharedSettings;
use std::io::ErrorKind;
use std::path::Path;

/// Reads the settings file. The other servers have copies of one that cannot be used.
pub(super) fn load(config: &mut Config, log: &mut LogSink) -> SharedSettings {
    let name = SharedSettings::file_name(config.main_port());
    let kept = format!("{name}.damaged");
    let loaded = match config.is_declared().then(|| std::fs::read(&name)) {
        None => return SharedSettings::new(config),
        Some(Err(error)) if error.kind() == ErrorKind::NotFound => {
            if Path::new(&kept).exists() {
                return SharedSettings::after_damage(config);
            }
            return SharedSettings::new(config);
        }
        Some(Err(error)) => Err(client::reason(&error)),
        Some(Ok(content)) => SharedSettings::load(&content, config),
    };
    let (settings, warnings) = loaded.unwrap_or_else(|why| {
        let fate = match std::fs::rename(&name, &kept) {
            Ok(()) => format!("Renamed it to '{kept}'"),
            Err(error) => format!("It cannot be renamed: {error}"),
        };
        let next = "This server takes the deployment's settings from the other servers";
        (
            SharedSettings::after_damage(config),
            vec![format!("Cannot use '{name}': {why}. {fate}. {next}")],
        )
    });
    for warning in &warnings {
        log(Level::Warning, warning);
    }
    settings
}
