//! `validator pair replace`: swaps one machine for another in the pair's configuration, and then applies that.

use {
    crate::{
        change::Change,
        facts::Facts,
        folder::{Folder, LOST, MACHINES, Machine, RETIRED},
        machines::QUERY_TIMEOUT,
        output::Output,
        plan::Scope,
        ssh::Session,
        text,
    },
    tandem_config::args::ChangeArgs,
    tandem_env::exit::Failure,
    tandem_types::Keypair,
};

/// Runs `validator pair replace`.
pub fn replace(name: &str, with: &str, args: &ChangeArgs, out: &mut Output) -> Result<(), Failure> {
    let mut folder = Folder::lock(&args.folder.dir)?;
    let old = folder.machines[folder.find(name)?].clone();
    if old.is_only_fallback() {
        return Err(Failure::usage("a fallback is moved in two steps")
            .remedy("run `validator pair apply --no-fallback`, and then `validator pair apply --fallback HOST`"));
    }
    if old.etcd.is_none() {
        return Err(Failure::refused("this pair uses an etcd of your own, so Tandem cannot shut the old machine out")
            .remedy("revoke its certificate, put the new machine into pair/machines, and run `validator pair apply`"));
    }
    let (place, host) = text::place("--with", with, &old.place)?;
    if let Some(other) = folder.current().find(|it| it.name != name && it.host().eq_ignore_ascii_case(host)) {
        return Err(Failure::usage(format!("{host} is the {} already", other.name))
            .remedy("each machine needs a host of its own, because etcd must survive the loss of any one"));
    }
    if needs_edit(&folder, &old, &place, host)? {
        if old.has_fallback {
            out.warn("the fallback leaves with the old machine; `validator pair apply --fallback HOST` adds a new one");
            folder.remove_fallback()?;
        }
        edit(&mut folder, &old, &place, host)?;
    }
    Change::begin(folder, &[], Scope::Apply, out)?.run(args.dry_run)
}

/// Returns whether `old` has yet to be replaced in the pair's configuration. A wiped machine may replace itself.
fn needs_edit(folder: &Folder, old: &Machine, place: &str, host: &str) -> Result<bool, Failure> {
    if old.place != place || old.host() != host || old.is_lost {
        return Ok(true);
    }
    if folder.machines.iter().any(|machine| machine.is_retired && machine.name == old.name) {
        return Ok(false);
    }
    let facts = Facts::parse(&Session::open(place)?.call(&["facts", ""], QUERY_TIMEOUT)?.output);
    Ok(!facts.digests.contains_key("/etc/etcd/member.pem"))
}

/// Replaces the machine `old` in the pair's configuration folder. The file `retired` is written first and the file
/// `machines` last, so that an interrupted edit is noticed and can be repeated.
fn edit(folder: &mut Folder, old: &Machine, place: &str, host: &str) -> Result<(), Failure> {
    let (name, old_host) = (&old.name, old.host());
    let is_gone = old.is_lost || old_host == host;
    let mut retired = if folder.has(RETIRED) { folder.text(RETIRED)? } else { String::new() };
    // A machine that was on its way out may come back, and a repeated edit lists the old one only once.
    let is_obsolete = |line: &str| [place, &old.place].iter().any(|it| line.split_whitespace().nth(1) == Some(*it));
    retired = retired.lines().filter(|line| !is_obsolete(line)).map(|line| format!("{line}\n")).collect();
    folder.write(
        RETIRED,
        format!("{retired}{name} {}{}\n", old.place, if is_gone { format!(" {LOST}") } else { String::new() }),
    );

    // A rescue has shut a lost machine out already, and only a fallback gives the third one a client certificate.
    if old.has_validator && !old.is_lost {
        folder.rotate_client_name()?;
    }
    if !old.is_lost && folder.current().any(|machine| machine.is_lost) {
        folder.postpone_machine_names();
    } else if !old.is_lost {
        folder.rotate_machine_names()?;
    }
    // Two validators must not show the same key in gossip.
    let standby_key = format!("{name}/tandem/secondary-validator-keypair.json");
    if folder.has(&standby_key) {
        folder.replace(&standby_key, Some(serde_json::json!(Keypair::new().to_bytes().as_slice()).to_string().into()));
    }
    // The machine's own etcd settings hold its old host, so they come last.
    let mut machines: Vec<Machine> = folder.current().filter(|it| !it.is_only_fallback()).cloned().collect();
    machines.sort_by_key(|machine| machine.name == *name);
    let configurations = machines.iter().filter(|machine| machine.has_validator).map(Machine::toml);
    for path in configurations.chain(machines.iter().map(|machine| format!("{}/etcd/default", machine.name))) {
        folder.edit(&path, |before| text::replace_host(before, old_host, host))?;
    }
    if old.has_validator {
        folder.edit(&old.toml(), for_an_empty_ledger)?;
    }
    folder.replace(&format!("{name}/{LOST}"), None);
    folder.edit(MACHINES, |before| {
        let is_it = |line: &str| line.split_whitespace().next() == Some(name);
        before.lines().map(|line| if is_it(line) { format!("{name} {place}\n") } else { format!("{line}\n") }).collect()
    })?;
    folder.read_machines()
}

/// Edits a `validator.toml` to allow fetching the genesis and a snapshot, which a replacement machine needs.
fn for_an_empty_ledger(toml: &str) -> String {
    let keys = text::keys(toml).unwrap_or_default();
    let set = ["no-genesis-fetch", "no-snapshot-fetch"].into_iter().filter(|name| keys.contains_key(*name));
    set.fold(toml.to_owned(), |toml, name| text::set_key(&toml, name, &false.into()).unwrap_or(toml))
}
