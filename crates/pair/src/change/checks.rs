//! The checks that can refuse a `validator pair` command before it has changed any machine.

use {
    super::Change,
    crate::{
        facts::Facts,
        folder::{CUSTODY, ETCD_SETTINGS, FALLBACK_DIR, Folder, MARKER, Machine, PEER_NAME, TOKEN},
        machines::Remote,
        plan::Scope,
        survey::CONFIGURATION,
        text,
    },
    base64::{Engine, engine::general_purpose::STANDARD},
    std::collections::BTreeSet,
    tandem_config::args::KeyCustody,
    tandem_env::exit::Failure,
};

/// Fails if an interrupted `pair replace` has left the pair's configuration folder half edited.
pub fn require_whole_edit(folder: &Folder) -> Result<(), Failure> {
    let is_still_listed = |old: &&Machine| folder.current().any(|it| it.name == old.name && it.place == old.place);
    match folder.machines.iter().filter(|machine| machine.is_retired && !machine.is_lost).find(is_still_listed) {
        Some(old) => Err(Failure::refused(format!("the replacement of the {} was interrupted", old.name))
            .remedy("run the same `validator pair replace` again")),
        None => Ok(()),
    }
}

impl Change<'_> {
    /// Refuses a machine that belongs to another pair, or that is installed with another role in this one.
    pub(super) fn check_machines(&mut self) -> Result<(), Failure> {
        // Only a lost fallback may go while it has the identity. One that ssh cannot reach may still report to etcd.
        let is_in_use = self.machines.fallback().is_some_and(|fallback| fallback.is_sealed() && fallback.is_running);
        if is_in_use && self.folder.machines.iter().any(|machine| machine.loses_fallback) {
            return Err(Failure::refused("nothing was changed, because agave has the identity")
                .remedy("run `validator pair return` first"));
        }
        for index in 0..self.machines.0.len() {
            let remote = &self.machines.0[index];
            let (Some(facts), machine) = (&remote.facts, &remote.machine) else { continue };
            let (label, place) = (machine.label(), &machine.place);
            if !facts.has_systemd && self.survey.scope == Scope::Apply {
                return Err(Failure::refused(format!(
                    "no systemd runs on the {label}, so its services cannot be restarted"
                ))
                .remedy("use pair/install, and restart them by hand"));
            }
            let installed = text::variables(facts.text(ETCD_SETTINGS));
            let differs = |name: &str| installed.get(name).is_some_and(|value| value != machine.setting(name));
            let is_changed = |path: &str| {
                facts.digests.contains_key(path) && self.survey.changed(index, facts).any(|(it, _)| it == path)
            };
            let fallback = format!("{FALLBACK_DIR}/fallback.toml");
            if is_changed(&fallback) && self.has_other_vote_account(index, facts, &fallback) {
                return Err(Failure::refused(format!("{place} is the fallback of another vote account"))
                    .remedy("run `validator pair apply --no-fallback` with the folder that has installed it"));
            }
            let has_data = facts.has_etcd_data || facts.etcd.is_running;
            let is_foreign = match machine.etcd {
                Some(_) => has_data && differs(TOKEN),
                None => {
                    ["", MARKER].iter().any(|end| is_changed(&format!("/etc/tandem/validator-keypair.json{end}")))
                        && self.has_other_vote_account(index, facts, CONFIGURATION)
                }
            };
            let has_other_authority = facts.has_etcd_data && is_changed("/etc/etcd/etcd-ca.pem");
            let has_other_part = remote.view.is_some() && differs("ETCD_NAME");
            let has_new_names = facts.has_etcd_data
                && installed.get(PEER_NAME).map_or("", String::as_str) != machine.setting(PEER_NAME);
            let is_left_out = |it: &Remote| it.machine.etcd.is_some() && it.facts.is_none() && it.view.is_some();
            if machine.is_retired {
                if is_foreign || differs("ETCD_NAME") {
                    self.machines.0[index].disconnect();
                }
            } else if has_other_part {
                let name = installed.get("ETCD_NAME").map_or("", String::as_str);
                return Err(Failure::refused(format!(
                    "{place} is the {name} of this pair, and cannot be the {label} too"
                )));
            } else if is_foreign && (self.survey.scope == Scope::Apply || differs("ETCD_INITIAL_CLUSTER")) {
                return Err(Failure::refused(format!("{place} belongs to another pair, so nothing was changed")).remedy(
                    "to replace a machine, run `validator pair replace NAME --with HOST` with that pair's own folder; to \
                     use this one anew, stop its services, and remove /etc/default/etcd and /var/lib/etcd/tandem there",
                ));
            } else if has_other_authority && self.survey.scope == Scope::Apply {
                return Err(Failure::refused(format!("the {label} has another certificate authority than the folder"))
                    .remedy(
                        "all members must restart at once for that, which pauses the votes; pair/install does it",
                    ));
            } else if (is_foreign || has_other_authority) && self.survey.scope == Scope::Install {
                self.survey.scope = Scope::Reinstall;
                self.out
                    .warn("these machines were set up from another folder; all etcd members restart, and votes pause");
            } else if has_new_names && self.machines.0.iter().any(is_left_out) {
                return Err(Failure::refused(format!("the {label} would refuse the other machines' old certificates"))
                    .remedy("run `validator pair apply`, which changes all of them"));
            }
        }
        Ok(())
    }

    /// Refuses a change that could not keep the keys off the disks, and warns where they are less safe than chosen.
    pub(super) fn check_custody(&mut self) -> Result<(), Failure> {
        for remote in self.machines.0.iter().filter(|it| it.machine.has_validator && !it.machine.is_retired) {
            let (Some(facts), name) = (&remote.facts, &remote.machine.name) else { continue };
            let is_unaware = !self.folder.has(&format!("{name}/{CUSTODY}"))
                && facts.digests.keys().any(|path| path.ends_with(MARKER));
            let no_signer = format!("the {name} would have no signer, which needs systemd and a package that has one");
            match (self.folder.custody(&remote.machine)?, self.survey.has_signer(facts)) {
                (KeyCustody::Memory, false) => {
                    return Err(Failure::refused(format!("nothing was changed, because {no_signer}"))
                        .remedy("upgrade, or allow key files with `validator pair apply --keys signer`"));
                }
                (KeyCustody::Signer, false) => self.out.warn(&format!("{no_signer}; the user sol can read the keys")),
                (KeyCustody::Memory, true) if facts.has_swap => {
                    self.out.warn(&format!("the {name} has swap, which a key can reach on its way to the signer"));
                }
                // An old backup of the folder must not give the keys back to sol.
                (KeyCustody::Validator, _) if is_unaware => {
                    return Err(Failure::refused(format!("the {name} has a signer, which this folder does not know"))
                        .remedy("say who should hold the keys, such as `validator pair apply --keys signer`"));
                }
                (KeyCustody::Validator | KeyCustody::Signer | KeyCustody::Memory, _) => {}
            }
        }
        for (machine, files) in self.folder.machines.iter().zip(&self.survey.files) {
            let has_signer = files.iter().any(|file| file.source.ends_with(MARKER));
            for file in files.iter().filter(|file| has_signer && file.is_exposed_key(files)) {
                let path = format!("{}/{}", machine.name, file.source);
                self.out.warn(&format!("{path} is no identity or voter, so the user sol gets that key on disk"));
            }
        }
        if self.folder.fallback().is_some() && self.folder.custody(self.folder.primary()?)? == KeyCustody::Memory {
            self.out.warn("the fallback's machine has the identity's key on its disk, because agave needs it there");
        }
        Ok(())
    }

    fn has_other_vote_account(&self, index: usize, facts: &Facts, path: &str) -> bool {
        let wanted = self.survey.changed(index, facts).find(|(target, _)| target == path);
        let wanted = wanted.map(|(_, file)| String::from_utf8_lossy(&file.bytes).into_owned());
        let differences = wanted.map(|wanted| text::differences(path, facts.text(path), &wanted));
        differences.into_iter().flatten().any(|(key, _)| key == "vote-account")
    }

    /// Prints the settings that change, and returns the files that were edited on a machine and would be replaced.
    pub(super) fn show_differences(&mut self) -> Vec<String> {
        let mut edited = Vec::new();
        for (index, remote) in self.machines.0.iter().enumerate() {
            let Some(facts) = &remote.facts else { continue };
            let is_text = |target: &str| facts.texts.contains_key(target) && !target.ends_with(".pem");
            let is_set_up = facts.digests.contains_key(CONFIGURATION)
                || facts.digests.contains_key("/etc/etcd/member.pem")
                || remote.machine.is_only_fallback();
            for (target, file) in self.survey.changed(index, facts).filter(|(target, _)| is_set_up && is_text(target)) {
                let place = format!("{target} on the {}", remote.machine.name);
                let is_edited = facts.is_edited(&target);
                self.out.line(&format!("{place}{}:", if is_edited { ", which was edited there" } else { "" }));
                let differences =
                    text::differences(&target, facts.text(&target), &String::from_utf8_lossy(&file.bytes));
                if differences.is_empty() {
                    self.out.line("  only comments or the layout differ");
                }
                for (_, line) in differences {
                    self.out.line(&format!("  {line}"));
                    self.out.push("differences", &format!("{place}: {line}"));
                }
                edited.extend(is_edited.then_some(place));
            }
        }
        edited
    }

    pub(super) fn confirm_edits(&mut self, edited: &[String]) -> Result<(), Failure> {
        for place in edited {
            match self.out.ask(&format!("Replace the edited {place}? [y/N]")).as_deref() {
                Some("y" | "yes") | None => {
                    self.out.warn(&format!("the edited {place} is replaced, and kept beside it as *.saved-TIME"))
                }
                Some(_) => {
                    return Err(
                        Failure::refused("nothing was changed").remedy("make the same edit in the pair's folder")
                    );
                }
            }
        }
        Ok(())
    }

    /// Uploads each machine's configuration files, and has it validate them as at a validator's startup.
    pub(super) fn check_files(&mut self, touched: &BTreeSet<usize>, firewalls: &[usize]) -> Result<(), Failure> {
        for index in 0..self.machines.0.len() {
            self.stage(index)?;
            let remote = &mut self.machines.0[index];
            if touched.contains(&index) && !remote.machine.is_retired {
                let firewall = firewalls.contains(&index).then_some(["staged", "check_firewall"].as_slice());
                let fallback = remote.machine.has_fallback.then_some(["staged", "check_fallback"].as_slice());
                let machine = Some(["staged", "check_machine", "--check"].as_slice());
                for check in [machine, firewall, fallback].into_iter().flatten() {
                    remote.run(check).map_err(|failure| Failure {
                        what: format!("nothing was installed; {}", failure.what),
                        ..failure
                    })?;
                }
            }
        }
        Ok(())
    }

    fn stage(&mut self, index: usize) -> Result<(), Failure> {
        let remote = &mut self.machines.0[index];
        self.survey.files[index]
            .iter()
            .try_for_each(|file| remote.run(&["stage_file", &file.source, &STANDARD.encode(&file.bytes)]).map(drop))
    }
}
