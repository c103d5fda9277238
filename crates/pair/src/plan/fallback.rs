//! Plans the steps of the fallback service. They come before etcd's restarts, which may end its old certificate.

use super::{Decision, Role, Service, State, Step, Validator, Votes};

impl State {
    /// Plans the fallback's next step. It gets a new package last, so that a faulty one cannot stop it too.
    pub(super) fn update_fallback(&self) -> Option<Decision> {
        let is_done = |it: &Validator| {
            let is_up = it.service == Service::Running && !matches!(it.role, Role::Starting(_));
            !it.needs_package && !it.has_crashed && !self.is_outdated(it) && (is_up || it.service == Service::Disabled)
        };
        let is_package_proven = self.own_validators().all(|(_, validator)| is_done(validator));
        let (index, fallback) =
            self.machines.iter().enumerate().find_map(|(at, it)| Some((at, it.fallback.as_ref()?)))?;
        Some(Decision::Do(match fallback.service {
            _ if fallback.needs_removal && self.votes == Votes::WithAgave => {
                return Some(Decision::Refuse("agave has the identity: run `validator pair return` first".to_owned()));
            }
            _ if fallback.needs_removal => Step::RemoveFallback(index),
            _ if !fallback.files.is_empty() => Step::InstallFallback(index),
            _ if fallback.needs_package && is_package_proven => Step::InstallPackage(index),
            Service::Stopped => Step::StartFallback(index),
            Service::Running if !fallback.pending.is_empty() => Step::StartFallback(index),
            Service::Running | Service::Disabled => return None,
        }))
    }

    pub(super) fn predict_fallback(&mut self, step: Step) {
        let Some(machine) = step.machine().map(|index| &mut self.machines[index]) else { return };
        let Some(fallback) = &mut machine.fallback else { return };
        match step {
            Step::InstallFallback(_) => fallback.pending.append(&mut fallback.files),
            Step::InstallPackage(_) => (fallback.needs_package, fallback.pending) = (false, vec!["the program".into()]),
            Step::StartFallback(_) => (fallback.service, fallback.pending) = (Service::Running, Vec::new()),
            Step::RemoveFallback(_) => machine.fallback = None,
            _of_another_service => {}
        }
    }
}
