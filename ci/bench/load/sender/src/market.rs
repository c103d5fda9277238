//! Generates benchmark transactions that compete by priority fee, and logs them for the fee report of `income.py`.

use {
    crate::{Account, BUDGET, MEMO, account, signed, token},
    std::fmt::Write,
};

#[derive(Clone, Copy)]
pub enum Profile {
    /// A mainnet-like mix of programs, hot accounts and fees, in which a fifth of the transactions cannot land.
    Mainnet,
    /// A load in which three of four transactions pay a high fee and write the same account. The rest are cheap.
    Contended,
    /// A load with twenty high-priced transactions from unfunded payers for each cheap valid transaction.
    Unpayable,
    /// A flood of cheap transfers, in which every hundredth pays a high priority fee.
    Overload,
}

/// The transaction generator for the benchmark loads that compete by priority fee.
pub struct Market {
    profile: Profile,
    draws: SeededRng,
    penniless: Vec<Account>,
    last: Vec<u8>,
    /// A log with a line for each includable transaction: time, signature, class, reward and contended accounts.
    pub arrivals: String,
}

#[derive(Clone, Copy)]
enum Work {
    Transfer,
    Token,
    /// A memo of this many bytes, which stands in for a swap. Each byte costs about 350 compute units.
    Memo(usize),
}

struct Offer {
    work: Work,
    units_asked: u32,
    /// The compute unit price in micro-lamports.
    price: u64,
    /// The indexes of the contended accounts that the transaction writes.
    pools: Vec<u16>,
    fails: bool,
    flaw: Option<Flaw>,
}

#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    Duplicate,
    Expired,
    Unpayable,
}

impl Market {
    /// Returns a generator with a fixed seed, so that every run of a profile sends the same load.
    pub fn new(profile: Profile, funded_accounts: usize) -> Self {
        let penniless = (funded_accounts..funded_accounts + 2_000).map(account).collect();
        Self { profile, draws: SeededRng(57), penniless, last: Vec::new(), arrivals: String::new() }
    }

    /// Returns the `number`th signed transaction. If it is valid, logs it in `arrivals` with the Unix time `now`.
    pub fn next(&mut self, number: u64, accounts: &[Account], blockhash: &[u8; 32], nonce: &[u8], now: f64) -> Vec<u8> {
        let offer = self.offer(number);
        if offer.flaw == Some(Flaw::Duplicate) && !self.last.is_empty() {
            return self.last.clone();
        }
        let count = if matches!(offer.work, Work::Token) { token::OWNERS } else { accounts.len() };
        let [from, to] = [0, count / 2].map(|offset| &accounts[(number as usize + offset) % count]);
        let is_unpayable = offer.flaw == Some(Flaw::Unpayable);
        let from = if is_unpayable { &self.penniless[number as usize % self.penniless.len()] } else { from };
        let blockhash = if offer.flaw == Some(Flaw::Expired) { &[9; 32] } else { blockhash };
        let transaction = signed(offer.message(&from.key, &to.key, blockhash, number), from, nonce);
        if offer.flaw.is_none() {
            let class = match offer.work {
                Work::Transfer => "transfer".to_owned(),
                Work::Token => "token".to_owned(),
                Work::Memo(bytes) => format!("memo:{bytes}"),
            };
            let reward = 2_500 + (offer.price * u64::from(offer.units_asked)).div_ceil(1_000_000);
            let signature = bs58::encode(&transaction[1..65]).into_string();
            let pools: String = offer.pools.iter().map(|pool| format!(" {pool}")).collect();
            writeln!(self.arrivals, "{now:.4} {signature} {class} {} {reward}{pools}", u8::from(offer.fails))
                .expect("a string takes everything");
            self.last.clone_from(&transaction);
        }
        transaction
    }

    fn offer(&mut self, number: u64) -> Offer {
        let cheap =
            Offer { work: Work::Transfer, units_asked: 600, price: 0, pools: Vec::new(), fails: false, flaw: None };
        match self.profile {
            // The price must outweigh the signature fee of a transfer, which is over a lamport for each compute unit.
            Profile::Contended if !number.is_multiple_of(4) => {
                Offer { work: Work::Memo(200), units_asked: 110_000, price: 10_000_000, pools: vec![0], ..cheap }
            }
            Profile::Unpayable if !number.is_multiple_of(21) => {
                Offer { price: 1_000_000_000, flaw: Some(Flaw::Unpayable), ..cheap }
            }
            Profile::Overload if number.is_multiple_of(100) => Offer { price: 1_000_000_000, ..cheap },
            Profile::Contended | Profile::Unpayable | Profile::Overload => cheap,
            Profile::Mainnet => self.mainnet_offer(),
        }
    }

    fn mainnet_offer(&mut self) -> Offer {
        let (work, units, pools) = match self.draws.next() {
            ..0.15 => (Work::Transfer, 750, 0),
            ..0.35 => (Work::Token, 6_500, 0),
            ..0.90 => (Work::Memo(200), 80_000, 1),
            _ => (Work::Memo(600), 230_000, 3),
        };
        // A third of the draws hit the busiest of 1,000 accounts, and the share of the others falls with their rank.
        let mut pools: Vec<u16> = (0..pools).map(|_| (self.draws.next().powf(-1.7) as u64).min(1_000) as u16).collect();
        pools.sort_unstable();
        pools.dedup();
        // Prices follow a Pareto distribution, and are higher where the contention is.
        let contention = pools.first().map_or(1.0, |rank| 1.0 + 8.0 / f64::from(*rank));
        let price = (5_000.0 * contention * self.draws.next().powf(-1.0 / 1.5).min(1_000.0)) as u64;
        // Senders ask for more compute units than they use, some for several times as many.
        let units_asked = (f64::from(units) * self.draws.next().powf(-0.4)).min(1_400_000.0) as u32;
        let flaw = match self.draws.next() {
            ..0.10 => Some(Flaw::Duplicate),
            ..0.15 => Some(Flaw::Expired),
            ..0.20 => Some(Flaw::Unpayable),
            _ => None,
        };
        Offer { work, units_asked, price, pools, fails: self.draws.next() < 0.15, flaw }
    }
}

pub struct SeededRng(pub u64);

impl SeededRng {
    /// Returns the next pseudorandom number in (0, 1], using the SplitMix64 algorithm.
    pub fn next(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (((mixed ^ (mixed >> 31)) >> 11) + 1) as f64 / (1_u64 << 53) as f64
    }
}

impl Offer {
    /// Returns a legacy message. `number` makes it differ from all others.
    fn message(&self, payer: &[u8; 32], receiver: &[u8; 32], blockhash: &[u8; 32], number: u64) -> Vec<u8> {
        let transfer = |lamports: u64| [&[2, 0, 0, 0][..], &lamports.to_le_bytes()].concat();
        let (written, program, accounts, data) = match self.work {
            Work::Transfer => (vec![*receiver], None, vec![0, 1], transfer(number + 1)),
            Work::Token => {
                let written = vec![token::account_of(payer), token::account_of(receiver)];
                (written, Some(*token::PROGRAM), vec![1, 2, 0], token::transfer(number + 1))
            }
            Work::Memo(bytes) => (vec![], Some(*MEMO), vec![], format!("{number:0bytes$}").into_bytes()),
        };
        let pools = self.pools.iter().map(|pool| std::array::from_fn(|at| pool.to_le_bytes()[at % 2] ^ 0x5a));
        let mut keys: Vec<[u8; 32]> = [*payer].into_iter().chain(written).chain(pools).collect();
        let (budget, system) = (keys.len() as u8, keys.len() as u8 + 1);
        keys.extend([*BUDGET, [0; 32]].into_iter().chain(program));
        let mut instructions = vec![
            (budget, vec![], [&[2][..], &self.units_asked.to_le_bytes()].concat()),
            (budget, vec![], [&[3][..], &self.price.to_le_bytes()].concat()),
            (budget, vec![], [&[4][..], &(1_u32 << 18).to_le_bytes()].concat()),
            (keys.len() as u8 - 1, accounts, data),
        ];
        instructions.extend(self.fails.then(|| (system, vec![0, 0], transfer(u64::MAX))));
        crate::compile(&keys, keys.len() as u8 - budget, blockhash, instructions)
    }
}
