//! Holds the addresses that a filter names, as a list or as a cuckoo filter.

use {
    crate::limits::Count,
    ahash::AHashSet,
    tandem_types::Pubkey,
    tonic::Status,
    yellowstone_grpc_proto::{cuckoo::CuckooFilter, geyser},
};

pub(crate) struct Addresses {
    pub(super) listed: AHashSet<Pubkey>,
    cuckoo: Option<CuckooFilter<[u8; 32]>>,
    /// The number of addresses, including the cuckoo filter's entries.
    count: usize,
}

/// The numbers of filters and of listed addresses in one subscription request, counted to enforce their limits.
#[derive(Default)]
pub(super) struct Budget {
    pub(super) filters: usize,
    addresses: usize,
}

impl Budget {
    pub(super) fn add_filters(&mut self, count: usize) -> Result<(), Status> {
        self.filters += count;
        Count(Some(FILTERS_MAX)).check(self.filters, "filters in the request")
    }
}

impl Addresses {
    pub(super) fn new(
        texts: Vec<String>,
        cuckoo: Option<geyser::CuckooFilter>,
        budget: &mut Budget,
    ) -> Result<Self, Status> {
        budget.addresses += texts.len();
        Count(Some(ADDRESSES_MAX)).check(budget.addresses, "addresses in the request")?;
        let address =
            |text: &String| text.parse().map_err(|_| Status::invalid_argument(format!("{text:.60} is no address")));
        let listed: AHashSet<Pubkey> = texts.iter().map(address).collect::<Result<_, _>>()?;
        let mut count = listed.len();
        if let Some(cuckoo) = &cuckoo {
            let is_usual = (cuckoo.entries_per_bucket, cuckoo.fingerprint_bits, cuckoo.hash_algorithm) == (4, 16, 0);
            if !is_usual
                || !cuckoo.bucket_count.is_power_of_two()
                || cuckoo.data.len() != 8 * cuckoo.bucket_count as usize
            {
                let form = "a cuckoo filter must use SipHash, and a power of two of buckets with 4 entries of 16 bits";
                return Err(Status::invalid_argument(form));
            }
            count += cuckoo.data.as_chunks().0.iter().filter(|entry| **entry != [0, 0]).count();
        }
        Ok(Self { listed, cuckoo: cuckoo.as_ref().map(CuckooFilter::from), count })
    }

    pub(super) fn check(&self, max: Count, rejected: &[Pubkey]) -> Result<(), Status> {
        max.check(self.count, "addresses")?;
        match rejected.iter().find(|address| self.contains(address)) {
            Some(address) => Err(Status::invalid_argument(format!("this node does not allow filters for {address}"))),
            None => Ok(()),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.listed.is_empty() && self.cuckoo.is_none()
    }

    pub(super) fn contains(&self, address: &Pubkey) -> bool {
        self.listed.contains(address) || self.cuckoo.as_ref().is_some_and(|cuckoo| cuckoo.contains(address.as_array()))
    }

    /// Returns whether the filter lists one of `addresses`, or lists none and so matches everything.
    pub(crate) fn allows<'a>(&self, addresses: impl IntoIterator<Item = &'a Pubkey>) -> bool {
        self.is_empty() || addresses.into_iter().any(|address| self.contains(address))
    }
}

const FILTERS_MAX: usize = 4_096;
const ADDRESSES_MAX: usize = 100_000;
