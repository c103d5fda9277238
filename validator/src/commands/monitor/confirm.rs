//! Makes the operator confirm a `monitor` action by typing a random code, so that stray input cannot trigger it.

use std::{
    hash::{BuildHasher, RandomState},
    time::{Duration, Instant},
};

/// An action that waits until the operator types a random confirmation code and Enter.
pub struct Confirmation<A> {
    action: A,
    code: String,
    typed: usize,
    asked_at: Instant,
}

pub enum Answer<A> {
    Pending(Confirmation<A>),
    Confirmed(A),
    Cancelled,
}

impl<A> Confirmation<A> {
    /// Starts a confirmation prompt for `action`, with a new random code.
    pub fn new(action: A, now: Instant) -> Self {
        let code = (10_000 + RandomState::new().hash_one(now) % 90_000).to_string();
        Self { action, code, typed: 0, asked_at: now }
    }

    /// Returns the line that tells the operator what to type.
    pub fn prompt(&self) -> String {
        format!("To confirm, type {} and Enter; any other key cancels. > {}", self.code, &self.code[..self.typed])
    }

    /// Handles a key press, if any, at the confirmation prompt. One wrong key cancels, and so does a long wait.
    pub fn answer(mut self, key: Option<char>, now: Instant) -> Answer<A> {
        match (key, self.code.chars().nth(self.typed)) {
            _ if now.duration_since(self.asked_at) > TIMEOUT => Answer::Cancelled,
            (None, _) => Answer::Pending(self),
            (Some('\n' | '\r'), None) => Answer::Confirmed(self.action),
            (Some(key), Some(wanted)) if key == wanted => {
                self.typed += 1;
                Answer::Pending(self)
            }
            (Some(_), _) => Answer::Cancelled,
        }
    }
}

/// The time after which a confirmation prompt is cancelled, because the handover plan shown with it is stale.
const TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether typing `keys` after this delay confirms a prompt. `#` stands for the correct code.
    fn confirms(keys: &str, after: Duration) -> bool {
        let now = Instant::now();
        let mut question = Confirmation::new((), now);
        for key in keys.replace('#', &question.code).chars() {
            match question.answer(Some(key), now + after) {
                Answer::Pending(rest) => question = rest,
                Answer::Confirmed(()) => return true,
                Answer::Cancelled => return false,
            }
        }
        false
    }

    #[test]
    fn only_the_code_and_enter_confirm() {
        assert!(confirms("#\n", Duration::ZERO));
        for keys in ["p\n", "y", "yes\n", "\n", "#", "#0\n", "x#\n", "0123456789\n"] {
            assert!(!confirms(keys, Duration::ZERO), "{keys:?}");
        }
        assert!(!confirms("#\n", TIMEOUT * 2));
    }

    #[test]
    fn the_code_changes_from_question_to_question() {
        let now = Instant::now();
        let first = Confirmation::new((), now).code;
        assert!((0..5).any(|_| Confirmation::new((), now).code != first));
    }
}
