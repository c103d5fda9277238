//! Samples a node's resource usage in each epoch, and checks that it does not grow.

use {
    std::{fs, os::unix::fs::MetadataExt, path::Path, time::Duration},
    tandem_lab::harness::{Node, http_get},
};

/// Each resource metric, with how much it may grow from the second third of the soak test to the last. The block cache
/// is not judged, because it fills up to a limit that a test of this length does not reach.
const METRICS: [(&str, Option<Growth>); 9] = [
    ("memory in MB", None),
    ("block cache in MB", None),
    ("program cache in MB", Some(Growth { percent: 0, noise: 2 })),
    ("memory without the block cache in MB", Some(Growth { percent: 5, noise: 0 })),
    ("disk in MB", Some(Growth { percent: 20, noise: 0 })),
    ("open files", Some(Growth { percent: 20, noise: 0 })),
    ("threads", Some(Growth { percent: 20, noise: 0 })),
    ("processor ms for an epoch", Some(Growth { percent: 20, noise: 100 })),
    ("handover in ms", Some(Growth { percent: 20, noise: 100 })),
];

struct Growth {
    percent: u64,
    /// The growth, in the metric's own unit, that is allowed on top of `percent`, because small values are noisy.
    noise: u64,
}

#[derive(Default)]
pub struct Resources {
    samples: Vec<[u64; METRICS.len()]>,
    processor_ms: u64,
}

impl Resources {
    /// Samples the node's resource usage, and returns the sample as text.
    pub fn sample(&mut self, node: &Node, handover: Duration) -> String {
        let running = node.process.as_ref().unwrap();
        let process = Path::new("/proc").join(running.pid().to_string());
        let stat = fs::read_to_string(process.join("stat")).unwrap();
        let field = |at: usize| stat.rsplit_once(") ").unwrap().1.split(' ').nth(at).unwrap().parse::<u64>().unwrap();
        let before = std::mem::replace(&mut self.processor_ms, running.processor_time().unwrap().as_millis() as u64);
        let page = http_get(node.rpc_address, "/metrics").unwrap();
        let gauge = |name: &str| page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
        let [blocks, programs] =
            ["tandem_block_cache_bytes", "tandem_program_cache_bytes"].map(|name| gauge(name).unwrap());
        let resident = field(21) * 4_096;
        let sample = [
            resident / 1_000_000,
            blocks / 1_000_000,
            programs / 1_000_000,
            resident.saturating_sub(blocks) / 1_000_000,
            bytes_in(&node.ledger) / 1_000_000,
            fs::read_dir(process.join("fd")).unwrap().count() as u64,
            field(17),
            self.processor_ms - before,
            handover.as_millis() as u64,
        ];
        self.samples.push(sample);
        Vec::from_iter(METRICS.iter().zip(sample).map(|((name, _), value)| format!("{name} {value}"))).join(", ")
    }

    /// Prints each resource's median in each third of the soak test, and returns those that grew too much at the end.
    pub fn report_growth(&self) -> Vec<String> {
        let mut grown = Vec::new();
        println!("| median of the secondary | first third | second | last |");
        for (at, (name, allowed)) in METRICS.into_iter().enumerate() {
            let [first, second, last] = [0, 1, 2].map(|third| {
                let samples = &self.samples[self.samples.len() * third / 3..self.samples.len() * (third + 1) / 3];
                let mut values = Vec::from_iter(samples.iter().map(|sample| sample[at]));
                *values.select_nth_unstable(samples.len() / 2).1
            });
            println!("| {name} | {first} | {second} | {last} |");
            if allowed.is_some_and(|Growth { percent, noise }| last > second + second * percent / 100 + noise) {
                grown.push(format!("{name} grew from {second} to {last}"));
            }
        }
        grown
    }
}

/// Returns the disk space that a folder takes. The node may remove files meanwhile.
fn bytes_in(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.metadata().map_or(0, |file| file.blocks() * 512) + bytes_in(&entry.path())).sum()
}
