//! Intervals and timeouts, with Redis's defaults. SENTINEL DEBUG changes them.

use machine::Span;
use wire::number;

/// The intervals and timeouts that SENTINEL DEBUG exposes.
#[derive(Clone, Debug)]
pub(crate) struct Periods {
    pub(crate) info: Span,
    pub(crate) ping: Span,
    pub(crate) ask: Span,
    pub(crate) publish: Span,
    pub(crate) default_down_after: Span,
    pub(crate) default_failover_timeout: Span,
    pub(crate) tilt_trigger: Span,
    pub(crate) tilt: Span,
    pub(crate) reconf: Span,
    pub(crate) reconnect: Span,
    pub(crate) election: Span,
    pub(crate) script_runtime: Span,
    pub(crate) script_retry: Span,
}

impl Default for Periods {
    fn default() -> Self {
        Periods {
            info: Span::secs(10),
            ping: Span::secs(1),
            ask: Span::secs(1),
            publish: Span::secs(2),
            default_down_after: Span::secs(30),
            default_failover_timeout: Span::secs(180),
            tilt_trigger: Span::secs(2),
            tilt: Span::secs(30),
            reconf: Span::secs(10),
            reconnect: Span::secs(15),
            election: Span::secs(10),
            script_runtime: Span::secs(60),
            script_retry: Span::secs(30),
        }
    }
}

impl Periods {
    /// All of them with their names, in Redis's order.
    pub(crate) fn all(&mut self) -> [(&'static str, &mut Span); 13] {
        [
            ("info-period", &mut self.info),
            ("ping-period", &mut self.ping),
            ("ask-period", &mut self.ask),
            ("publish-period", &mut self.publish),
            ("default-down-after", &mut self.default_down_after),
            ("default-failover-timeout", &mut self.default_failover_timeout),
            ("tilt-trigger", &mut self.tilt_trigger),
            ("tilt-period", &mut self.tilt),
            ("slave-reconf-timeout", &mut self.reconf),
            ("min-link-reconnect-period", &mut self.reconnect),
            ("election-timeout", &mut self.election),
            ("script-max-runtime", &mut self.script_runtime),
            ("script-retry-delay", &mut self.script_retry),
        ]
    }

    /// Applies pairs of name and milliseconds.
    ///
    /// # Errors
    /// The error reply for the first invalid pair. Earlier pairs stay applied.
    pub(crate) fn change(&mut self, words: &[&[u8]]) -> Result<(), String> {
        for pair in words.chunks(2) {
            let option = String::from_utf8_lossy(pair[0]).into_owned();
            let found = self.all().into_iter().find(|(name, _)| name.eq_ignore_ascii_case(&option));
            let (Some((_, period)), [_, value]) = (found, pair) else {
                return Err(format!(
                    "ERR Unknown option or number of arguments for SENTINEL DEBUG '{option}'"
                ));
            };
            let Some(millis) = number::parse_i64(value).filter(|millis| *millis > 0) else {
                let value = String::from_utf8_lossy(value);
                return Err(format!(
                    "ERR Invalid argument '{value}' for SENTINEL DEBUG '{option}'"
                ));
            };
            *period = Span::millis(millis as u64);
        }
        Ok(())
    }
}
