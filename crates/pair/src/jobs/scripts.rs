//! Implements the scripts `install`, `copy` and `check` in a pair's configuration folder. Any failure exits with 1.

use {
    crate::{
        change::Change,
        folder::{Folder, MARKER, Machine},
        machines::{Machines, QUERY_TIMEOUT},
        output::Output,
        plan::Scope,
        ssh,
        text::quote,
    },
    std::{
        process::{Command, Stdio},
        thread,
    },
    tandem_config::args::{KeyCustody, MachinesArgs},
    tandem_env::exit::{Failure, Status},
};

/// Runs `pair/install`. The folders that `pair/copy` uploaded hold keys, so they are removed even after a failure.
pub fn install(args: &MachinesArgs, out: &mut Output) -> Result<(), Failure> {
    let folder = Folder::lock(&args.folder.dir).map_err(as_failed)?;
    let machines = select(&folder, args)?;
    let outcome = Change::begin(folder, &args.names, Scope::Install, out).and_then(|mut change| change.run(false));
    let remove = |machine: &Machine| {
        let mut command = ssh::command(&machine.place, "rm -rf tandem-pair");
        command.stdin(Stdio::null()).output().is_ok_and(|output| output.status.success())
    };
    thread::scope(|scope| {
        for (machine, removal) in machines.iter().map(|it| (it, scope.spawn(|| remove(it)))).collect::<Vec<_>>() {
            if !removal.join().unwrap_or(false) {
                out.warn(&format!("~/tandem-pair on {} may still hold keys; remove it", machine.place));
            }
        }
    });
    outcome.map_err(as_failed)
}

/// Runs `pair/copy`, for an operator who runs `~/tandem-pair/install` on each machine by hand.
pub fn copy(args: &MachinesArgs, out: &mut Output) -> Result<(), Failure> {
    let folder = Folder::open(&args.folder.dir).map_err(as_failed)?;
    for machine in select(&folder, args)? {
        if machine.has_fallback {
            out.warn("the fallback service is not copied, because only pair/install can install it");
        }
        if machine.is_only_fallback() {
            continue;
        }
        // The keys are links, and a broken one must not end in a partial copy.
        let files = folder.files_for(&machine, true).map_err(as_failed)?;
        if folder.custody(&machine).map_err(as_failed)? == KeyCustody::Memory {
            return Err(Failure::failed("a copy would put the keys on the machine's disk").remedy("use pair/install"));
        }
        let failed = |why: &dyn std::fmt::Display| Failure::failed(format!("cannot copy to {}: {why}", machine.place));
        let mut tar = Command::new("tar");
        tar.arg("-chf-").arg("-C").arg(folder.dir.join(&machine.name)).arg(".").stdout(Stdio::piped());
        let mut tar = tar.spawn().map_err(|error| failed(&error))?;
        let unpack = "umask 077 && rm -rf tandem-pair && mkdir tandem-pair && tar -xf - -C tandem-pair";
        let markers = files.iter().filter(|file| file.source.ends_with(MARKER));
        let unpack = markers.fold(unpack.to_owned(), |script, file| {
            let (line, path) = (quote(String::from_utf8_lossy(&file.bytes).trim()), quote(&file.source));
            format!("{script} && echo {line} >tandem-pair/{path}")
        });
        let archive = tar.stdout.take().expect("invariant: it was piped above");
        let copied = ssh::command(&machine.place, &unpack).stdin(archive).status();
        for status in [copied, tar.wait()] {
            Some(status.map_err(|error| failed(&error))?)
                .filter(|status| !status.success())
                .map_or(Ok(()), |it| Err(failed(&it)))?;
        }
        out.line(&format!("{}: copied to {}", machine.name, machine.place));
    }
    Ok(())
}

/// Runs `pair/check`.
pub fn check(args: &MachinesArgs, out: &mut Output) -> Result<(), Failure> {
    let folder = Folder::open(&args.folder.dir).map_err(as_failed)?;
    let names: Vec<String> =
        select(&folder, args)?.into_iter().filter(|it| it.has_validator).map(|it| it.name).collect();
    let is_wanted = |machine: &Machine| names.contains(&machine.name) && !machine.is_retired;
    let mut wrong = Vec::new();
    for remote in Machines::connect(&folder, is_wanted).0.iter_mut().filter(|remote| is_wanted(&remote.machine)) {
        out.line(&format!("{}:", remote.machine.name));
        let words = ["as_sol", "validator", "--config", "/etc/tandem/validator.toml", "pair", "check"];
        let reply = remote.call(&words, QUERY_TIMEOUT);
        out.line(reply.as_ref().map_or_else(|failure| &failure.what, |reply| &reply.output));
        if !reply.is_ok_and(|reply| reply.status == 0) {
            wrong.push(remote.machine.name.clone());
        }
    }
    if wrong.is_empty() { Ok(()) } else { Err(Failure::failed(format!("problems on: {}", wrong.join(" ")))) }
}

fn select(folder: &Folder, args: &MachinesArgs) -> Result<Vec<Machine>, Failure> {
    args.names.iter().try_for_each(|name| folder.find(name).map(drop)).map_err(as_failed)?;
    let is_selected =
        |machine: &&Machine| !machine.is_lost && (args.names.is_empty() || args.names.contains(&machine.name));
    Ok(folder.current().filter(is_selected).cloned().collect())
}

fn as_failed(failure: Failure) -> Failure {
    Failure { status: Status::Failed, ..failure }
}
