//! Time slicing and killing of scripts.
//!
//! The VM calls [`interrupt`] on every loop iteration and function call. It counts these steps
//! instead of reading a clock, so a script pauses at the same points on every host. Commands, log
//! lines and allocations count as several steps. A host with a clock can end a slice earlier: see
//! [`Host::pace`](crate::Host::pace).

use super::shared::Shared;
use crate::host::Pace;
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

/// The most steps between two questions to the host.
const MAX_STRIDE: u32 = 128;

/// Steps granted to error handlers.
const HANDLER_STEPS: u32 = 2048;

const STUCK: &str = "Script runs too long inside a function that a library calls";
const STOPPED: &str = "Script stopped by the server";
const TIMEOUT: &str = "FUNCTION LOAD timeout";

#[derive(Default)]
pub(crate) struct Budget {
    left: Cell<u32>,
    /// The host is asked for the pace when `left` has fallen to this.
    ask_at: Cell<u32>,
    /// The steps between the last two questions.
    stride: Cell<u32>,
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
        self.stride.set(MAX_STRIDE);
        self.grant(STEPS_PER_SLICE);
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

    /// Asks the host at the script's next step.
    pub(crate) fn ask_host_soon(&self) {
        self.ask_at.set(u32::MAX);
    }

    /// Asks the host often at first, because the last slice may have ended after a few slow steps.
    pub(crate) fn expect_slow_steps(&self) {
        self.stride.set(1);
        self.ask_host_soon();
    }

    /// Sets the steps that are left, and when to ask the host again.
    fn grant(&self, steps: u32) {
        self.left.set(steps);
        self.ask_at.set(steps.saturating_sub(self.stride.get()));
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
        left if left > shared.budget.ask_at.get() => shared.budget.left.set(left - 1),
        // SAFETY: called by the VM with its running thread.
        0 => unsafe { slice_exhausted(state, shared) },
        // SAFETY: the same.
        _ => unsafe { ask_host(state, shared) },
    }
}

/// Whether the running code can yield to the host.
///
/// # Safety
///
/// `state` is the running thread.
unsafe fn can_yield(state: *mut ffi::lua_State, budget: &Budget) -> bool {
    // SAFETY: guaranteed by the caller.
    unsafe { ffi::lua_isyieldable(state) != 0 && budget.pinned.get() == 0 }
}

/// Takes one step, unless the host ends the time slice.
///
/// # Safety
///
/// `state` is the running thread.
#[cold]
unsafe fn ask_host(state: *mut ffi::lua_State, shared: &Shared) {
    let budget = &shared.budget;
    match shared.with_host(|host| host.pace()) {
        Some(Pace::Stop) => budget.killed.set(Some(STOPPED)),
        // SAFETY: guaranteed by the caller.
        Some(Pace::Yield) if unsafe { can_yield(state, budget) } => {}
        _ => {
            budget.stride.set((2 * budget.stride.get()).min(MAX_STRIDE));
            return budget.grant(budget.left.get() - 1);
        }
    }
    budget.grant(0);
    // SAFETY: guaranteed by the caller.
    unsafe { slice_exhausted(state, shared) }
}

/// Handles an exhausted time slice: yields, raises an error or grants another slice.
///
/// # Safety
///
/// `state` is the running thread.
#[cold]
unsafe fn slice_exhausted(state: *mut ffi::lua_State, shared: &Shared) {
    let budget = &shared.budget;
    if budget.paused.get() {
        // A coroutine of the script has yielded, and the outer ones are propagating that.
        return;
    }
    // SAFETY: the VM allows for errors and for yielding here.
    unsafe {
        if let Some(why) = budget.killed.get() {
            // The budget stays 0, so the error is raised again if it is caught.
            super::call::raise(state, why);
        }
        if can_yield(state, budget) {
            budget.paused.set(true);
            ffi::lua_yield(state, 0);
            return;
        }
        budget.stuck.set(budget.stuck.get() + 1);
        let (most, why) = if budget.loading.get() {
            (MAX_LOAD_SLICES, TIMEOUT)
        } else {
            (MAX_UNYIELDING_SLICES, STUCK)
        };
        let over = budget.stuck.get().saturating_sub(most);
        if over > 0 {
            // Enough for error handlers, but halved each time so that catching it cannot loop.
            budget.grant(HANDLER_STEPS.checked_shr(over).unwrap_or(0));
            shared.with_host(|host| host.on_stuck());
            super::call::raise(state, why);
        }
        budget.grant(STEPS_PER_SLICE);
    }
}
