//! Gossip's `ContactInfo`. Each IP address is encoded once, and each port as an offset from the previous one, so the
//! sockets are ordered by port.

#[cfg(test)]
mod tests;

use {
    crate::{
        Reject,
        codec::{Reader, Writer},
        crds::WALLCLOCK_MAX,
    },
    std::{
        collections::BTreeSet,
        net::{IpAddr, Ipv4Addr, SocketAddr},
    },
    tandem_types::{Pubkey, UnixMillis},
};

/// The service that a socket belongs to (contact_info.rs:SOCKET_TAG_*).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum SocketTag {
    Gossip = 0,
    ServeRepairQuic = 1,
    Rpc = 2,
    RpcPubsub = 3,
    ServeRepair = 4,
    Tpu = 5,
    TpuForwards = 6,
    TpuForwardsQuic = 7,
    TpuQuic = 8,
    TpuVote = 9,
    Tvu = 10,
    TvuQuic = 11,
    TpuVoteQuic = 12,
    Alpenglow = 13,
}

/// The pre-release part of a version (solana-version/src/v4.rs). A pre-release always has patch number 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Prerelease {
    #[default]
    Stable,
    ReleaseCandidate(u16),
    Beta(u16),
    Alpha(u16),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Version {
    pub major: u16,
    /// The minor version, at most 16,383, because the top two bits encode the kind of pre-release.
    pub minor: u16,
    pub patch: u16,
    pub commit: u32,
    pub feature_set: u32,
    pub client: u16,
    pub prerelease: Prerelease,
}

/// Tandem's client id in gossip. agave shows ids from 8 up as unknown clients (solana-version/src/client_ids.rs).
pub const CLIENT_TANDEM: u16 = 84;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SocketEntry {
    key: u8,
    addr_index: u8,
    port_offset: u16,
}

/// A node's identity, version and sockets. It is signed when it is wrapped in a `CrdsValue`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContactInfo {
    pub pubkey: Pubkey,
    pub wallclock: UnixMillis,
    /// When this node began to use the identity, in Unix microseconds. Gossip prefers the contact info with the latest.
    pub outset: u64,
    pub shred_version: u16,
    pub version: Version,
    addrs: Vec<IpAddr>,
    sockets: Vec<SocketEntry>,
    /// Unparsed type-length-value extensions. agave 4.4.0 defines none, but dropping any would break the signature.
    extensions: Vec<(u8, Vec<u8>)>,
}

impl ContactInfo {
    /// Creates a contact info without sockets, whose wallclock is the time of `outset`.
    pub fn new(pubkey: Pubkey, outset: u64, shred_version: u16, version: Version) -> Self {
        Self {
            pubkey,
            wallclock: UnixMillis(outset / 1000),
            outset,
            shred_version,
            version,
            addrs: Vec::new(),
            sockets: Vec::new(),
            extensions: Vec::new(),
        }
    }

    /// Returns the socket for `tag`, unless it is missing, unspecified or multicast, or has port 0.
    pub fn socket(&self, tag: SocketTag) -> Option<SocketAddr> {
        self.sockets().find(|(key, _)| *key == tag as u8).map(|(_, addr)| addr).filter(is_sendable)
    }

    /// Returns the gossip socket, if it is usable.
    pub fn gossip(&self) -> Option<SocketAddr> {
        self.socket(SocketTag::Gossip)
    }

    /// Returns every socket with its raw tag, including unknown tags, in port order.
    pub fn sockets(&self) -> impl Iterator<Item = (u8, SocketAddr)> + '_ {
        let mut port = 0u16;
        self.sockets.iter().map(move |entry| {
            port += entry.port_offset;
            (entry.key, SocketAddr::new(self.addrs[usize::from(entry.addr_index)], port))
        })
    }

    /// Returns whether agave counts this node as a full peer and not as a spy (cluster_info.rs:is_spy_node).
    pub fn is_full_peer(&self) -> bool {
        [SocketTag::Gossip, SocketTag::Tvu, SocketTag::TpuQuic].into_iter().all(|tag| self.socket(tag).is_some())
    }

    /// Sets a socket. Like agave's `sanitize_socket`, it rejects IPv6, port 0, unspecified and multicast addresses.
    pub fn set_socket(&mut self, tag: SocketTag, addr: SocketAddr) -> Result<(), Reject> {
        if !is_sendable(&addr) {
            return Err(Reject::OutOfBounds("socket address"));
        }
        let mut sockets: Vec<_> = self.sockets().filter(|(key, _)| *key != tag as u8).collect();
        let place = sockets.iter().position(|(_, other)| other.port() > addr.port()).unwrap_or(sockets.len());
        sockets.insert(place, (tag as u8, addr));
        self.rebuild(&sockets);
        Ok(())
    }

    /// Removes the sockets that `is_kept` rejects. The result no longer matches the origin's signature.
    pub fn keep_sockets(&mut self, is_kept: impl Fn(&SocketAddr) -> bool) {
        let sockets: Vec<_> = self.sockets().filter(|(_, addr)| is_kept(addr)).collect();
        self.rebuild(&sockets);
    }

    /// Returns whether this is newer than `other`, by outset and then wallclock, or `None` if both are equal.
    pub fn overrides(&self, other: &ContactInfo) -> Option<bool> {
        let (ours, theirs) = ((self.outset, self.wallclock), (other.outset, other.wallclock));
        (ours != theirs).then_some(ours > theirs)
    }

    /// Replaces all sockets with `sockets`, which must be ordered by port and have distinct tags.
    fn rebuild(&mut self, sockets: &[(u8, SocketAddr)]) {
        self.addrs.clear();
        self.sockets.clear();
        let mut last_port = 0;
        for (key, addr) in sockets {
            let index = self.addrs.iter().position(|known| *known == addr.ip()).unwrap_or_else(|| {
                self.addrs.push(addr.ip());
                self.addrs.len() - 1
            });
            let addr_index = u8::try_from(index).expect("invariant: at most 256 keys, so at most 256 addresses");
            self.sockets.push(SocketEntry { key: *key, addr_index, port_offset: addr.port() - last_port });
            last_port = addr.port();
        }
    }

    pub(crate) fn read(input: &mut Reader) -> Result<Self, Reject> {
        let pubkey = input.pubkey()?;
        let wallclock = UnixMillis(input.varint_u64()?);
        let outset = input.u64()?;
        let shred_version = input.u16()?;
        let version = Version::read(input)?;
        let addrs = (0..input.short_count(8)?).map(|_| read_ip(input)).collect::<Result<Vec<_>, _>>()?;
        let sockets = (0..input.short_count(3)?).map(|_| SocketEntry::read(input)).collect::<Result<Vec<_>, _>>()?;
        let extensions = (0..input.short_count(2)?).map(|_| read_extension(input)).collect::<Result<Vec<_>, _>>()?;
        if wallclock.0 >= WALLCLOCK_MAX {
            return Err(Reject::OutOfBounds("contact info wallclock"));
        }
        check_sockets(&addrs, &sockets)?;
        Ok(Self { pubkey, wallclock, outset, shred_version, version, addrs, sockets, extensions })
    }

    pub(crate) fn write(&self, out: &mut Writer) {
        out.bytes(self.pubkey.as_ref()).varint_u64(self.wallclock.0).u64(self.outset).u16(self.shred_version);
        self.version.write(out);
        out.short_count(self.addrs.len());
        for addr in &self.addrs {
            write_ip(addr, out);
        }
        out.short_count(self.sockets.len());
        for entry in &self.sockets {
            out.u8(entry.key).u8(entry.addr_index).varint_u64(u64::from(entry.port_offset));
        }
        out.short_count(self.extensions.len());
        for (kind, bytes) in &self.extensions {
            out.u8(*kind).short_count(bytes.len()).bytes(bytes);
        }
    }
}

impl Version {
    /// Parses a release name such as 4.4.0 or 4.5.0-alpha.4. The commit, feature set and client are zero.
    pub fn of_release(name: &str) -> Option<Self> {
        let (numbers, kind) = name.split_once('-').map_or((name, None), |(numbers, kind)| (numbers, Some(kind)));
        let mut numbers = numbers.split('.').map(|number| number.parse().ok());
        let (major, minor, patch) = (numbers.next()??, numbers.next()??, numbers.next()??);
        let prerelease = match kind.map(|kind| kind.split_once('.')) {
            None => Prerelease::Stable,
            Some(Some(("rc", number))) => Prerelease::ReleaseCandidate(number.parse().ok()?),
            Some(Some(("beta", number))) => Prerelease::Beta(number.parse().ok()?),
            Some(Some(("alpha", number))) => Prerelease::Alpha(number.parse().ok()?),
            Some(_) => return None,
        };
        let is_whole = numbers.next().is_none() && minor <= MINOR_MASK;
        is_whole.then_some(Self { major, minor, patch, prerelease, ..Self::default() })
    }

    fn read(input: &mut Reader) -> Result<Self, Reject> {
        let (major, packed, patch) = (input.varint_u16()?, input.varint_u16()?, input.varint_u16()?);
        let (commit, feature_set, client) = (input.u32()?, input.u32()?, input.varint_u16()?);
        let minor = packed & MINOR_MASK;
        let (patch, prerelease) = match packed >> MINOR_BITS {
            0 => (patch, Prerelease::Stable),
            1 => (0, Prerelease::ReleaseCandidate(patch)),
            2 => (0, Prerelease::Beta(patch)),
            _ => (0, Prerelease::Alpha(patch)),
        };
        Ok(Self { major, minor, patch, commit, feature_set, client, prerelease })
    }

    fn write(&self, out: &mut Writer) {
        let (kind, patch) = match self.prerelease {
            Prerelease::Stable => (0, self.patch),
            Prerelease::ReleaseCandidate(number) => (1, number),
            Prerelease::Beta(number) => (2, number),
            Prerelease::Alpha(number) => (3, number),
        };
        let packed = (self.minor & MINOR_MASK) | (kind << MINOR_BITS);
        out.varint_u64(u64::from(self.major)).varint_u64(u64::from(packed)).varint_u64(u64::from(patch));
        out.u32(self.commit).u32(self.feature_set).varint_u64(u64::from(self.client));
    }
}

impl std::fmt::Display for Version {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)?;
        match self.prerelease {
            Prerelease::Stable => Ok(()),
            Prerelease::ReleaseCandidate(number) => write!(f, "-rc.{number}"),
            Prerelease::Beta(number) => write!(f, "-beta.{number}"),
            Prerelease::Alpha(number) => write!(f, "-alpha.{number}"),
        }
    }
}

impl SocketEntry {
    fn read(input: &mut Reader) -> Result<Self, Reject> {
        Ok(Self { key: input.u8()?, addr_index: input.u8()?, port_offset: input.varint_u16()? })
    }
}

fn read_extension(input: &mut Reader) -> Result<(u8, Vec<u8>), Reject> {
    let kind = input.u8()?;
    let count = input.short_count(1)?;
    Ok((kind, input.take(count)?.to_vec()))
}

/// Reads a bincode `IpAddr`, which is a `u32` tag and the octets. Like agave, it rejects IPv6.
fn read_ip(input: &mut Reader) -> Result<IpAddr, Reject> {
    match input.u32()? {
        0 => Ok(IpAddr::V4(Ipv4Addr::from(input.array::<4>()?))),
        1 => Err(Reject::OutOfBounds("contact info: IPv6 address")),
        tag => Err(Reject::Tag("ip address", tag)),
    }
}

fn write_ip(addr: &IpAddr, out: &mut Writer) {
    match addr {
        IpAddr::V4(v4) => out.u32(0).bytes(&v4.octets()),
        IpAddr::V6(v6) => out.u32(1).bytes(&v6.octets()),
    };
}

/// Rejects repeated or unused addresses, repeated tags and port overflow (contact_info.rs:sanitize_entries).
fn check_sockets(addrs: &[IpAddr], sockets: &[SocketEntry]) -> Result<(), Reject> {
    let unique: BTreeSet<_> = addrs.iter().collect();
    let keys: BTreeSet<_> = sockets.iter().map(|entry| entry.key).collect();
    if unique.len() != addrs.len() || keys.len() != sockets.len() {
        return Err(Reject::Inconsistent("contact info: address or key given twice"));
    }
    let used: BTreeSet<_> = sockets.iter().map(|entry| usize::from(entry.addr_index)).collect();
    if used.len() != addrs.len() || used.last().is_some_and(|last| *last >= addrs.len()) {
        return Err(Reject::Inconsistent("contact info: address index"));
    }
    let last_port = sockets.iter().try_fold(0u16, |port, entry| port.checked_add(entry.port_offset));
    last_port.map(|_| ()).ok_or(Reject::OutOfBounds("contact info: port"))
}

fn is_sendable(addr: &SocketAddr) -> bool {
    addr.port() != 0 && addr.is_ipv4() && !addr.ip().is_unspecified() && !addr.ip().is_multicast()
}

const MINOR_BITS: u16 = 14;
const MINOR_MASK: u16 = (1 << MINOR_BITS) - 1;
