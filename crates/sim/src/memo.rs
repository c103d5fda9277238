//! Keeps the decoded form of a record in the store, because the checks read a record far more often than it changes.

use std::{cell::RefCell, rc::Rc};

/// Holds the bytes that were decoded last, and the result.
pub struct Memo<T>(RefCell<(Vec<u8>, Option<Rc<T>>)>);

impl<T> Default for Memo<T> {
    fn default() -> Self {
        Self(RefCell::new((Vec::new(), None)))
    }
}

impl<T> Memo<T> {
    /// Returns the result of `decode`, which is called only if `bytes` differ from those of the last call.
    pub fn decode(&self, bytes: &[u8], decode: impl FnOnce() -> Option<T>) -> Option<Rc<T>> {
        let mut last = self.0.borrow_mut();
        if last.0 != bytes {
            *last = (bytes.to_vec(), decode().map(Rc::new));
        }
        last.1.clone()
    }
}
