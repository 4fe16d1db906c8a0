//! State shared between the engine and VM callbacks while a script runs.

use super::budget::Budget;
use crate::host::Host;
use std::cell::{Cell, RefCell};
use std::ptr::NonNull;

/// State that VM callbacks access by pointer, so it must not move while the VM exists.
#[derive(Default)]
pub(crate) struct Shared {
    /// The host, while it is lent and not in use.
    host: Cell<Option<NonNull<dyn Host>>>,
    pub(crate) budget: Budget,
    /// Where replies to commands are written.
    pub(super) reply: RefCell<Vec<u8>>,
}

impl Shared {
    /// Makes the host available to callbacks for the duration of `run`.
    pub(crate) fn lend<R>(&self, host: &mut dyn Host, run: impl FnOnce() -> R) -> R {
        let host: NonNull<dyn Host + '_> = NonNull::from(host);
        // SAFETY: only the lifetime is changed. `Lent` takes the pointer back before the borrow
        // ends, however `run` ends.
        let host = unsafe {
            std::mem::transmute::<NonNull<dyn Host + '_>, NonNull<dyn Host + 'static>>(host)
        };
        let _lent = Lent(self, self.host.replace(Some(host)));
        run()
    }

    /// Calls `ask` with the host, if one is lent.
    pub(crate) fn with_host<R>(&self, ask: impl FnOnce(&mut dyn Host) -> R) -> Option<R> {
        // Taking the pointer makes the access exclusive; the guard puts it back.
        let mut host = self.host.take()?;
        let _lent = Lent(self, Some(host));
        // SAFETY: the pointer is there only while `lend` borrows the host, and is not aliased.
        Some(ask(unsafe { host.as_mut() }))
    }
}

/// Guard that restores the host pointer on drop.
struct Lent<'s>(&'s Shared, Option<NonNull<dyn Host>>);

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        self.0.host.set(self.1.take());
    }
}
