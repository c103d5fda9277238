//! Extracts the votes from a gossip datagram (agave: gossip/src/{protocol,crds_data}.rs, v4.4.0).

use crate::{bytes::Reader, vote::Transaction};

/// The vote transactions of one gossip datagram.
pub struct Gossip<'a> {
    pub votes: Vec<Transaction<'a>>,
    /// Whether all CRDS values of the datagram were parsed. Parsing stops at the first unknown or malformed one.
    pub whole: bool,
}

const PULL_RESPONSE: u32 = 1;
const PUSH: u32 = 2;

/// Parses a push message or a pull response, and returns `None` for any other datagram.
pub fn read(datagram: &[u8]) -> Option<Gossip<'_>> {
    let mut reader = Reader(datagram);
    if !matches!(reader.u32()?, PULL_RESPONSE | PUSH) {
        return None;
    }
    reader.take(32)?;
    let count = reader.count()?;
    let mut gossip = Gossip { votes: Vec::new(), whole: true };
    for _ in 0..count {
        if record(&mut reader, &mut gossip.votes).is_none() {
            gossip.whole = false;
            break;
        }
    }
    Some(gossip)
}

fn record<'a>(reader: &mut Reader<'a>, votes: &mut Vec<Transaction<'a>>) -> Option<()> {
    reader.take(64)?;
    match reader.u32()? {
        1 => {
            reader.take(1 + 32)?;
            votes.push(Transaction::read(reader)?);
            reader.take(8)?;
        }
        2 => {
            // LowestSlot has an index, origin, root, lowest slot, two empty deprecated lists and a wallclock.
            reader.take(1 + 32 + 8 + 8 + 8 + 8 + 8)?;
        }
        5 => {
            reader.take(1 + 32)?;
            for _ in 0..reader.count()? {
                let kind = reader.u32()?;
                reader.take(8 + 8)?;
                match kind {
                    0 => skip_bytes(reader)?,
                    1 => skip_bits(reader)?,
                    _ => return None,
                }
            }
            reader.take(8)?;
        }
        9 => {
            reader.take(2 + 32 + 8 + 8 + 4 + 1 + 1 + 1)?;
            skip_bytes(reader)?;
        }
        10 => {
            reader.take(32 + 8 + 32)?;
            let incremental = reader.count()?;
            reader.take(incremental.checked_mul(40)?)?;
            reader.take(8)?;
        }
        11 => contact_info(reader)?,
        12 => {
            reader.take(32 + 8)?;
            match reader.u32()? {
                0 => {
                    for _ in 0..reader.count()? {
                        reader.varint()?;
                    }
                }
                1 => skip_bits(reader)?,
                _ => return None,
            }
            reader.take(8 + 32 + 2)?;
        }
        13 => {
            reader.take(32 + 8 + 8 + 32 + 8 + 2)?;
        }
        _ => return None,
    }
    Some(())
}

fn skip_bytes(reader: &mut Reader<'_>) -> Option<()> {
    let count = reader.count()?;
    reader.take(count).map(drop)
}

/// Skips a bit vector, which is an optional byte list followed by the bit count.
fn skip_bits(reader: &mut Reader<'_>) -> Option<()> {
    if reader.u8()? == 1 {
        skip_bytes(reader)?;
    }
    reader.take(8).map(drop)
}

fn contact_info(reader: &mut Reader<'_>) -> Option<()> {
    reader.take(32)?;
    reader.varint()?;
    reader.take(8 + 2)?;
    // The version has major, minor, patch, commit, feature set and client id.
    for _ in 0..3 {
        reader.varint()?;
    }
    reader.take(4 + 4)?;
    reader.varint()?;
    for _ in 0..reader.length()? {
        let octets = if reader.u32()? == 0 { 4 } else { 16 };
        reader.take(octets)?;
    }
    for _ in 0..reader.length()? {
        reader.take(2)?;
        reader.varint()?;
    }
    for _ in 0..reader.length()? {
        reader.u8()?;
        let bytes = reader.length()?;
        reader.take(bytes)?;
    }
    Some(())
}
