//! The sizes of the accounts read cache and write cache.

use {
    crate::args::{AUTO, RunArgs},
    bytesize::ByteSize,
    tandem_accounts::default_read_cache_bytes,
    tandem_env::machine,
};

/// Returns the accounts read cache's size in bytes, and a warning if a flag was ignored. A bad value does not prevent
/// startup, because earlier versions accepted any value.
pub fn read(args: &RunArgs) -> (u64, Option<String>) {
    let in_mebibytes = |text: &str| text.parse::<u64>().ok()?.checked_mul(1 << 20);
    let given = match (args.accounts_db_read_cache_limit.last(), args.accounts_db_read_cache_limit_mb.last()) {
        (Some(text), _) => Some(("--accounts-db-read-cache-limit", text, high_watermark(text, in_bytes))),
        (None, Some(text)) => Some(("--accounts-db-read-cache-limit-mb", text, high_watermark(text, in_mebibytes))),
        (None, None) => None,
    };
    size_of("read", given)
}

/// Returns the accounts write cache's size in bytes, by default that of the read cache, and any warning.
pub fn write_cache(args: &RunArgs) -> (u64, Option<String>) {
    let given = args.accounts_db_write_cache_limit.as_ref().filter(|text| *text != AUTO);
    size_of("write", given.map(|text| ("--accounts-db-write-cache-limit", text, high_watermark(text, in_bytes))))
}

/// Chooses a cache's size. `given` has the name, text and parsed value of the flag, if any.
fn size_of(cache: &str, given: Option<(&str, &String, Option<u64>)>) -> (u64, Option<String>) {
    let memory = machine::total_memory();
    let default = default_read_cache_bytes(memory.unwrap_or(0));
    let Some((flag, text, bytes)) = given else { return (default, None) };
    let fault = match bytes {
        None => "it is not a size or a pair of sizes",
        Some(bytes) if memory.is_some_and(|memory| bytes > memory) => "the machine has less memory",
        Some(bytes) => return (bytes, None),
    };
    let size = machine::format_size(default);
    (default, Some(format!("{flag} {text} is ignored, because {fault}; the {cache} cache has {size}")))
}

fn in_bytes(text: &str) -> Option<u64> {
    text.parse::<ByteSize>().ok().map(|size| size.0)
}

/// Parses agave's `LOW,HIGH` sizes of the accounts read cache and returns the higher, as our cache has only one limit.
fn high_watermark(text: &str, parse: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    let (low, high) = text.split_once(',').unwrap_or((text, text));
    Some(parse(low.trim())?.max(parse(high.trim())?))
}

#[cfg(test)]
mod tests {
    use {super::*, crate::args::Cli, clap::Parser};

    fn read_line(flags: &str) -> (u64, Option<String>) {
        read(&Cli::try_parse_from(["validator"].into_iter().chain(flags.split_whitespace())).unwrap().run)
    }

    #[test]
    fn sizes_are_read_as_agave_writes_them() {
        for (flags, bytes) in [
            ("--accounts-db-read-cache-limit 400MB,410MiB", 410 << 20),
            ("--accounts-db-read-cache-limit 0.5GB", 500_000_000),
            ("--accounts-db-read-cache-limit 1000,2000", 2_000),
            ("--accounts-db-read-cache-limit-mb 300", 300 << 20),
            ("--accounts-db-read-cache-limit-mb 1 --accounts-db-read-cache-limit-mb 300,310", 310 << 20),
        ] {
            assert_eq!(read_line(flags), (bytes, None), "{flags}");
        }
    }

    #[test]
    fn a_bad_size_is_named_and_the_default_is_used() {
        let (default, _) = read_line("");
        for value in ["much", "-1", "1,2,3", "1GB,", "900TB"] {
            let (bytes, warning) = read_line(&format!("--accounts-db-read-cache-limit {value}"));
            assert!(bytes == default && warning.is_some_and(|text| text.contains(value)), "{value}");
        }
    }
}
