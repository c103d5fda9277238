//! Spools the packets that reach the TVU port while a snapshot loads. They cannot be verified until there is a bank.
//!
//! The file has no name, so a crash leaves nothing behind. It has a fixed size, and new packets replace the oldest.

use {
    std::{fs::File, io, net::UdpSocket, os::unix::fs::FileExt, path::Path, time::Duration},
    tandem_env::machine::disk_space,
    tandem_types::PACKET_BYTES_MAX,
};

pub struct Spool {
    file: File,
    records_max: u64,
    /// The number of packets written to the spool file, including those that were overwritten since.
    written: u64,
}

impl Spool {
    /// Writes the packets from `socket` to a file in `folder`, for as long as `resumes()` is true and writes succeed.
    pub(crate) fn fill(folder: &Path, socket: &UdpSocket, resumes: impl Fn() -> bool) -> io::Result<Self> {
        let mut spool = Self::create(folder, BYTES_MAX.min(disk_space(folder)?.free_bytes / FREE_SPACE_SHARE))?;
        socket.set_read_timeout(Some(Duration::from_millis(20)))?;
        tracing::info!("storing the shreds that arrive during the load");
        let mut packet = [0; PACKET_BYTES_MAX];
        while resumes() {
            if let Ok(size) = socket.recv(&mut packet) {
                spool.push(&packet[..size])?;
            }
        }
        Ok(spool)
    }

    fn create(folder: &Path, bytes_max: u64) -> io::Result<Self> {
        let records_max = (bytes_max / RECORD_BYTES as u64).max(1);
        Ok(Self { file: tempfile::tempfile_in(folder)?, records_max, written: 0 })
    }

    fn push(&mut self, packet: &[u8]) -> io::Result<()> {
        let mut record = [0; RECORD_BYTES];
        record[..2].copy_from_slice(&(packet.len() as u16).to_le_bytes());
        record[2..][..packet.len()].copy_from_slice(packet);
        self.file.write_all_at(&record, self.offset(self.written))?;
        self.written += 1;
        Ok(())
    }

    /// Returns the spooled TVU packets, oldest first.
    pub fn into_packets(self) -> impl Iterator<Item = Vec<u8>> {
        (self.written.saturating_sub(self.records_max)..self.written).map_while(move |number| {
            let mut record = [0; RECORD_BYTES];
            self.file.read_exact_at(&mut record, self.offset(number)).ok()?;
            Some(record[2..].get(..u16::from_le_bytes([record[0], record[1]]).into())?.to_vec())
        })
    }

    fn offset(&self, number: u64) -> u64 {
        number % self.records_max * RECORD_BYTES as u64
    }
}

/// The size of one record in the spool file: a two-byte length and room for a packet.
const RECORD_BYTES: usize = 2 + PACKET_BYTES_MAX;
/// The size limit of the spool file, which is enough for the shreds of four minutes of full blocks.
const BYTES_MAX: u64 = 2 << 30;
const FREE_SPACE_SHARE: u64 = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_leaves_only_the_newest_packets_and_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let mut spool = Spool::create(folder.path(), 3 * RECORD_BYTES as u64).unwrap();
        let packet = |number: u8| vec![number; PACKET_BYTES_MAX - usize::from(number)];
        (0..100).for_each(|number| spool.push(&packet(number)).unwrap());
        assert_eq!(spool.file.metadata().unwrap().len(), 3 * RECORD_BYTES as u64);
        assert_eq!(folder.path().read_dir().unwrap().count(), 0);
        assert!(spool.into_packets().eq((97..100).map(packet)));
    }
}
