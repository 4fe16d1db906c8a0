//! Time slicing and killing of scripts.
//!
//! The VM calls [`interrupt`] on every loop iteration and function call. It counts these steps
//! instead of reading a clock, so a script pauses at the same points on every host. Commands, log
//! lines and allocations count as several steps.

use super::shared::Shared;
use mlua::ffi;
use std::cell::Cell;
use std::ffi::c_int;

/// Steps per time slice: a few milliseconds.
const STEPS_PER_SLICE: u32 = 200_000;
/// Cost in steps of a command, a log line or a function registration.
const COMMAND_COST: u32 = 50;
/// Allocating this many bytes costs one step.
const BYTES_PER_STEP: usize = 64;
/// Maximum slices a script may use where it cannot yield, such as in a callback of `table.sort` or
/// `string.gsub`.
const MAX_UNYIELDING_SLICES: u32 = 500;
/// Maximum slices for loading a library, which blocks other clients and only needs to register
/// functions. Redis allows half a second.
const MAX_LOAD_SLICES: u32 = 20;

/// Steps granted to error handlers.
const HANDLER_STEPS: u32 = 2048;

const STUCK: &str = "Script runs too long inside a function that a library calls";
const TIMEOUT: &str = "FUNCTION LOAD timeout";

#[derive(Default)]
pub(crate) struct Budget {
    left: Cell<u32>,
    /// The VM's memory usage at the last garbage collection step.
    bytes: Cell<usize>,
    /// Slices used without being able to yield.
    stuck: Cell<u32>,
    paused: Cell<bool>,
    /// Number of running coroutines that were resumed where the script cannot yield.
    pinned: Cell<i32>,
    /// The error to raise in a killed script.
    killed: Cell<Option<&'static str>>,
    /// A library is loading.
    loading: Cell<bool>,
}

impl Budget {
    /// Starts a time slice.
    pub(crate) fn begin(&self) {
        self.left.set(STEPS_PER_SLICE);
        self.stuck.set(0);
        self.paused.set(false);
        self.pinned.set(0);
        self.loading.set(false);
    }

    /// Starts the budget for loading a library, which cannot yield.
    pub(crate) fn begin_loading(&self) {
        self.begin();
        self.killed.set(None);
        self.loading.set(true);
    }

    /// Charges for a command, or an operation of similar cost.
    pub(crate) fn charge(&self) {
        self.left.set(self.left.get().saturating_sub(COMMAND_COST));
    }

    /// Ends the time slice at the script's next step.
    pub(crate) fn exhaust(&self) {
        self.left.set(0);
    }

    /// Charges for memory growth, given the VM's current usage.
    fn charge_memory(&self, bytes: usize) {
        let grown = bytes.saturating_sub(self.bytes.replace(bytes)) / BYTES_PER_STEP;
        self.left.set(self.left.get().saturating_sub(u32::try_from(grown).unwrap_or(u32::MAX)));
    }

    /// Records that a coroutine was resumed where the script cannot yield (1), or has returned
    /// (-1).
    pub(crate) fn pin(&self, change: i32) {
        self.pinned.set(self.pinned.get() + change);
    }

    /// Returns whether the script has yielded because its slice was used up.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused.get()
    }

    /// Sets the uncatchable error that ends the script when it resumes, or clears it.
    pub(crate) fn set_killed(&self, why: Option<&'static str>) {
        self.killed.set(why);
    }
}

/// Installs the interrupt callback.
///
/// # Safety
///
/// `state` is a live VM that `shared` outlives.
pub(super) unsafe fn install(state: *mut ffi::lua_State, shared: &Shared) {
    // SAFETY: guaranteed by the caller. mlua does not use the main thread's data pointer.
    unsafe {
        let main = ffi::lua_mainthread(state);
        ffi::lua_setthreaddata(main, std::ptr::from_ref(shared).cast_mut().cast());
        (*ffi::lua_callbacks(main)).interrupt = Some(interrupt);
    }
}

unsafe extern "C-unwind" fn interrupt(state: *mut ffi::lua_State, collecting: c_int) {
    // SAFETY: `install` has set it.
    let shared = unsafe {
        let data = ffi::lua_getthreaddata(ffi::lua_mainthread(state));
        &*data.cast_const().cast::<Shared>()
    };
    if collecting >= 0 {
        // The script cannot be stopped during GC, but is charged for memory, because a loop that
        // builds large strings has few steps.
        // SAFETY: called by the VM; category -1 requests its total memory.
        return shared.budget.charge_memory(unsafe { ffi::lua_totalbytes(state, -1) });
    }
    match shared.budget.left.get() {
        // SAFETY: called by the VM with its running thread.
        0 => unsafe { slice_exhausted(state, &shared.budget) },
        left => shared.budget.left.set(left - 1),
    }
}

/// Handles an exhausted time slice: yields, raises an error or grants another slice.
///
/// # Safety
///
/// `state` is the running thread.
#[cold]
unsafe fn slice_exhausted(state: *mut ffi::lua_State, pace: &Budget) {
    if pace.paused.get() {
        // A coroutine of the script has yielded, and the outer ones are propagating that.
        return;
    }
    // SAFETY: the VM allows for errors and for yielding here.
    unsafe {
        if let Some(why) = pace.killed.get() {
            // The budget stays 0, so the error is raised again if it is caught.
            super::call::raise(state, why);
        }
        if ffi::lua_isyieldable(state) != 0 && pace.pinned.get() == 0 {
            pace.paused.set(true);
            ffi::lua_yield(state, 0);
            return;
        }
        pace.stuck.set(pace.stuck.get() + 1);
        let (most, why) = if pace.loading.get() {
            (MAX_LOAD_SLICES, TIMEOUT)
        } else {
            (MAX_UNYIELDING_SLICES, STUCK)
        };
        let over = pace.stuck.get().saturating_sub(most);
        if over > 0 {
            // Enough for error handlers, but halved each time so that catching it cannot loop.
            pace.left.set(HANDLER_STEPS.checked_shr(over).unwrap_or(0));
            super::call::raise(state, why);
        }
        pace.left.set(STEPS_PER_SLICE);
    }
}
