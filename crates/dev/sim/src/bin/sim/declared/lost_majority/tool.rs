//! One run of `holdfast lossless recover --witnesses-lost --yes`.

use crate::declared::pods::Site;
use crate::deployment::Outcome;
use crate::server::PORT;
use disaster_recovery::{Choices, Plan, Server};
use wire::proxied::trust_file_name;

/// Why a run ends before its last command.
enum End {
    /// It has been killed, or a command has failed.
    Interrupted,
    /// An invariant has been violated meanwhile.
    Violation(String),
}

impl Site {
    /// Runs the tool, which is killed when it has had `limit` replies. Returns whether it has found
    /// anything to do.
    pub(in crate::declared) fn run_tool(&mut self, mut limit: Option<u64>) -> Outcome<bool> {
        let numbers = self.running();
        let mut servers = Vec::new();
        for &number in &numbers {
            // The runbook's first step.
            self.trust(number)?;
            let Some(server) = self.read_server(number)? else { return Ok(true) };
            servers.push(server);
        }
        let choices = Choices { keep: None, witnesses_lost: true };
        let plan = Plan::new(&servers, choices, self.rng.between(1, u64::MAX));
        self.world.note(&format!("servers {numbers:?}: {plan:?}"));
        let result = plan.carry_out(|index, words| {
            if limit == Some(0) {
                // The last command may or may not arrive.
                self.send(numbers[index], words);
                self.run_up_to(2)
                    .and_then(|()| self.hang_up(numbers[index]))
                    .map_err(End::Violation)?;
                return Err(End::Interrupted);
            }
            limit = limit.map(|replies| replies - 1);
            self.ask(numbers[index], words).map_err(End::Violation)?.ok_or(End::Interrupted)
        });
        match result {
            Err(End::Violation(why)) => Err(why),
            Ok(()) | Err(End::Interrupted) => Ok(!plan.steps.is_empty()),
        }
    }

    /// Runs `holdfast lossless trust`.
    fn trust(&mut self, number: usize) -> Outcome<()> {
        let file = self.world.file(self.sets[0].pods[number].host, &trust_file_name(PORT));
        let text = String::from_utf8_lossy(file.unwrap_or_default()).into_owned();
        let code = text.lines().next_back().unwrap_or_default();
        self.ask(number, &["DEPLOYMENT", "SETTINGS", "TRUST", code]).map(drop)
    }

    fn read_server(&mut self, number: usize) -> Outcome<Option<Server>> {
        let info = self.ask(number, &["INFO", "all"])?;
        let mut nodes = Some(String::new());
        if self.plan.shape.is_cluster {
            nodes = self.ask(number, &["CLUSTER", "NODES"])?;
        }
        let address = self.report(number).and_then(|report| report.address);
        let addresses = Vec::from_iter(address.map(|own| (own.host().into(), own.port())));
        let name = format!("server {number}");
        Ok(info.zip(nodes).map(|(info, nodes)| Server::read(name, addresses, &info, &nodes)))
    }
}
