//! The sizes of the thread pools.

use {
    crate::args::{AUTO, ThreadArgs},
    tandem_node::config::Threads,
};

/// Returns the thread pool sizes. A bad flag value only adds a warning, as earlier versions accepted any value.
pub fn read(args: &ThreadArgs) -> (Threads, Vec<String>) {
    let (mut threads, mut warnings) = (Threads::default(), Vec::new());
    for (flag, given, count) in [
        ("unified-scheduler-handler-threads", &args.unified_scheduler_handler_threads, &mut threads.replay),
        ("block-production-num-workers", &args.block_production_num_workers, &mut threads.block_production),
        ("tpu-sigverify-threads", &args.tpu_sigverify_threads, &mut threads.sigverify),
        ("tvu-retransmit-threads", &args.tvu_retransmit_threads, &mut threads.retransmit),
        ("rpc-threads", &args.rpc_threads, &mut threads.rpc),
    ] {
        let Some(text) = given.as_ref().filter(|text| *text != AUTO) else { continue };
        match text.parse().ok().filter(|number| (1..=THREADS_MAX).contains(number)) {
            Some(number) => *count = number,
            None => warnings.push(format!(
                "--{flag} {text} is ignored, because it is no number from 1 to {THREADS_MAX}; the pool has {count}"
            )),
        }
    }
    (threads, warnings)
}

const THREADS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use {super::*, crate::args::Cli, clap::Parser};

    #[test]
    fn the_last_value_counts_and_a_bad_one_only_warns() {
        let line = "validator --rpc-threads 3 --rpc-threads 5 --unified-scheduler-handler-threads 48 \
            --block-production-num-workers 0 --tpu-sigverify-threads -1 --tvu-retransmit-threads 99999";
        let cli = Cli::parse_from(line.split_whitespace());
        let (threads, warnings) = read(&cli.run_args().unwrap().unwrap().threads);
        assert_eq!((threads, warnings.len()), (Threads { rpc: 5, replay: 48, ..Threads::default() }, 3));
    }
}
