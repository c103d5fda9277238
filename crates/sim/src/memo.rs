//! Caches the decoded form of a vote store record, because invariant checks read it far more often than it changes.

use std::{cell::RefCell, rc::Rc};

/// A one-entry cache of the most recently decoded bytes and their decoded value.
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
