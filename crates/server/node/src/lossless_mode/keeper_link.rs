//! Tells the [lease keeper](lossless::LeaseKeeper) of each renewal, so that it can continue them.

use super::LosslessMode;
use config::Config;
use lossless::{Instruction, Renewal};
use machine::{Address, Out};

#[derive(Default)]
pub(super) struct KeeperLink {
    sent: Option<Renewal>,
}

impl LosslessMode {
    /// Reports a renewal of the lease, or its end. Returns whether there was one.
    pub(crate) fn instruct_keeper(
        &mut self,
        keeper: Option<Address>,
        config: &Config,
        out: &mut Out,
    ) -> bool {
        let renewal = self.protocol.renewal();
        if renewal == self.keeper.sent {
            return false;
        }
        self.keeper.sent.clone_from(&renewal);
        let instruction = renewal.map_or(Instruction::Stop, |renewal| Instruction::Keep {
            renewal,
            timeout: config::cluster::control(config).busy_timeout(),
            options: config.witness_link_options(),
        });
        if let Some(address) = keeper {
            out.send_message(address, Box::new(instruction));
        }
        true
    }
}
