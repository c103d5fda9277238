//! Reads a cluster's feature accounts over JSON-RPC.

use {
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    tandem_admin::rpc_client::{RpcClient, RpcError},
    tandem_bank::GateAccount,
    tandem_types::{Epoch, EpochSchedule, FeatureSettings, Pubkey, Slot},
};

pub struct Gates {
    /// The feature accounts, sorted by activation slot, with the pending ones last.
    pub accounts: Vec<GateAccount>,
    /// The RPC node's confirmed slot.
    pub slot: Slot,
    pub schedule: EpochSchedule,
}

impl Gates {
    /// Fetches a cluster's current slot and then its feature accounts. If the slot were read last, an epoch could begin
    /// in between, and a gate that has just activated would seem to be a whole epoch away.
    pub fn ask(rpc: &RpcClient, settings: &FeatureSettings) -> Result<Self, RpcError> {
        let slot = rpc.call("getSlot", json!([{ "commitment": "confirmed" }]))?;
        let confirmed = json!({ "encoding": "base64", "commitment": "confirmed" });
        let accounts: Vec<Value> = rpc.call("getProgramAccounts", json!([FEATURE_PROGRAM, confirmed]))?;
        let schedule = rpc.call("getEpochSchedule", json!([]))?;
        let mut accounts: Vec<GateAccount> = accounts.iter().filter_map(read).collect();
        GateAccount::tolerate(&mut accounts, slot, &schedule, settings);
        accounts.sort_by_key(|gate| (gate.activated_at.unwrap_or(Slot::MAX), gate.id));
        Ok(Self { accounts, slot, schedule })
    }

    /// Returns the next epoch, in which pending gates can activate.
    pub fn next_epoch(&self) -> Epoch {
        self.schedule.get_epoch(self.slot) + 1
    }

    /// Returns the active gates that this version does not implement.
    pub fn foreign(&self) -> impl Iterator<Item = &GateAccount> {
        self.accounts.iter().filter(|gate| gate.activated_at.is_some() && gate.lacks_rules())
    }

    /// Returns the next epoch's first slot and the unsupported feature gates that activate there, if there are any.
    pub fn end(&self) -> Option<(Slot, Vec<&GateAccount>)> {
        let gates: Vec<&GateAccount> = self.accounts.iter().filter(|gate| gate.forces_exit()).collect();
        (!gates.is_empty()).then(|| (self.schedule.get_first_slot_in_epoch(self.next_epoch()), gates))
    }

    /// Returns advice if Alpenglow is the only unsupported pending gate, as Tandem cannot run the migration to it.
    pub fn remedy_for_alpenglow(&self) -> Option<&'static str> {
        let (_, ending) = self.end()?;
        let is_alone = self.foreign().next().is_none() && ending.iter().all(|gate| gate.is_alpenglow());
        is_alone.then_some(
            "let agave vote through the change to Alpenglow, and start from a snapshot that was taken after it",
        )
    }

    /// Returns the pending feature accounts that this version does not know and the operator has not allowed.
    pub fn unrecognized(&self) -> impl Iterator<Item = &GateAccount> {
        self.accounts.iter().filter(|gate| gate.activated_at.is_none() && gate.gate.is_none() && !gate.is_tolerated)
    }
}

/// Lists the first four gates for a message, and counts the rest.
pub fn names<'a>(gates: impl IntoIterator<Item = &'a GateAccount>) -> String {
    let all: Vec<String> = gates.into_iter().map(ToString::to_string).collect();
    let rest = all.len().saturating_sub(SHOWN);
    let text = all[..all.len() - rest].join(", ");
    if rest == 0 { text } else { format!("{text} and {rest} more") }
}

/// Parses a feature account from RPC. Returns `None` for invalid data, as anyone can create such an account.
fn read(account: &Value) -> Option<GateAccount> {
    let id: Pubkey = account["pubkey"].as_str()?.parse().ok()?;
    let data = BASE64_STANDARD.decode(account["account"]["data"][0].as_str()?).ok()?;
    GateAccount::of(&id, &data)
}

const FEATURE_PROGRAM: &str = "Feature111111111111111111111111111111111111";
const SHOWN: usize = 4;

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A feature gate whose id this version recognizes, but which it does not implement.
    pub const ANNOUNCED: Pubkey = tandem_genesis::gate_ids::TEST_GATE;
    pub const ALPENGLOW: Pubkey = Pubkey::from_str_const("A1pengvuM6JEcyNuTnMqepBKhwHE3N6PmUrdATGawhJS");
    pub const UNKNOWN: Pubkey = Pubkey::new_from_array([7; 32]);

    /// Builds a cluster's gates as seen in epoch 0, with 32 slots per epoch.
    pub fn gates(accounts: &[(Pubkey, Option<Slot>)]) -> Gates {
        let account = |(id, activated_at): &(Pubkey, Option<Slot>)| {
            let mut data = vec![u8::from(activated_at.is_some())];
            data.extend(activated_at.unwrap_or_default().to_le_bytes());
            let data = BASE64_STANDARD.encode(data);
            read(&json!({ "pubkey": id.to_string(), "account": { "data": [data, "base64"], "lamports": 1 } }))
        };
        let accounts = accounts.iter().map(|given| account(given).unwrap()).collect();
        Gates { accounts, slot: 5, schedule: EpochSchedule::custom(32, 32, false) }
    }

    #[test]
    fn an_epoch_that_ends_during_the_reading_gives_the_operator_no_further_epoch() {
        let mut slot = 31;
        let rpc = crate::commands::on_chain::tests::serve(move |method| match method {
            "getSlot" => json!(slot),
            "getEpochSchedule" => json!(EpochSchedule::custom(32, 32, false)),
            _ => {
                slot = 32;
                let pending = BASE64_STANDARD.encode([0; 9]);
                json!([{ "pubkey": ANNOUNCED.to_string(), "account": { "data": [pending, "base64"] } }])
            }
        });
        assert_eq!(Gates::ask(&rpc, &FeatureSettings::default()).unwrap().end().unwrap().0, 32);
    }

    #[test]
    fn what_is_no_gate_is_left_out() {
        assert!(read(&json!({ "pubkey": "x" })).is_none());
        let zeros = json!({ "pubkey": ANNOUNCED.to_string(), "account": { "data": ["", "base64"] } });
        assert!(read(&zeros).is_none());
    }

    #[test]
    fn only_what_the_cluster_means_ends_this_version() {
        let all = gates(&[(ALPENGLOW, Some(3)), (ANNOUNCED, None), (UNKNOWN, None)]);
        assert_eq!(all.foreign().count(), 0);
        let (slot, ending) = all.end().unwrap();
        assert_eq!((slot, names(ending)), (32, format!("{ANNOUNCED} test_gate_without_rules (agave unreleased)")));
        assert_eq!(names(all.unrecognized()), UNKNOWN.to_string());
        let active = gates(&[(ANNOUNCED, Some(3)), (UNKNOWN, Some(4))]);
        assert!(active.end().is_none() && active.foreign().count() == 2);
        assert!(gates(&[(ALPENGLOW, None)]).end().is_some());
    }
}
