//! How long a script runs at a stretch, and how it is stopped.
//!
//! The machine calls [`interrupt`] at every turn of a loop and at every call. It counts; no clock
//! is asked, so the same script pauses at the same places on every machine. What takes longer than
//! a turn counts for several: commands, lines of the log, memory.

use super::shared::Shared;
use mlua::ffi;
use std::cell::Cell;
use std::ffi::c_int;

/// Turns and calls at a stretch: some milliseconds.
const SHARE: u32 = 200_000;
/// What a command counts for, a line of the log, or a function that is registered.
const COMMAND: u32 = 50;
/// So many new bytes count for one.
const BYTES: usize = 64;
/// Shares that a script may take where it cannot pause: inside the function that `table.sort` or
/// `string.gsub` was given.
const MOST: u32 = 500;
/// Shares that a library may take to load: others wait meanwhile, and there is nothing for it to do
/// but to register its functions. Redis gives it half a second.
const LOADING: u32 = 20;

/// Turns and calls that are left to handlers of errors.
const HANDLING: u32 = 2048;

const STUCK: &str = "Script runs too long inside a function that a library calls";
const TIMEOUT: &str = "FUNCTION LOAD timeout";

#[derive(Default)]
pub(crate) struct Pace {
    left: Cell<u32>,
    /// Bytes that the machine took when it last collected some.
    bytes: Cell<usize>,
    /// Shares taken since it last could have paused.
    stuck: Cell<u32>,
    paused: Cell<bool>,
    /// How many of the coroutines that run were resumed where the script cannot pause.
    pinned: Cell<i32>,
    /// What the script is told that is to end.
    killed: Cell<Option<&'static str>>,
    /// A library loads.
    loading: Cell<bool>,
}

impl Pace {
    /// Begins a stretch.
    pub(crate) fn begin(&self) {
        self.left.set(SHARE);
        self.stuck.set(0);
        self.paused.set(false);
        self.pinned.set(0);
        self.loading.set(false);
    }

    /// The same for a library, which cannot pause.
    pub(crate) fn begin_loading(&self) {
        self.begin();
        self.killed.set(None);
        self.loading.set(true);
    }

    /// A command runs, or something else that takes as long.
    pub(crate) fn charge(&self) {
        self.left.set(self.left.get().saturating_sub(COMMAND));
    }

    /// The machine takes so many bytes now.
    fn weigh(&self, bytes: usize) {
        let grown = bytes.saturating_sub(self.bytes.replace(bytes)) / BYTES;
        self.left.set(self.left.get().saturating_sub(u32::try_from(grown).unwrap_or(u32::MAX)));
    }

    /// Such a coroutine is resumed (1), or has returned (-1).
    pub(crate) fn pin(&self, change: i32) {
        self.pinned.set(self.pinned.get() + change);
    }

    /// Whether the script has stopped because its share was used up.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused.get()
    }

    /// Has the script end with an error wherever it goes on, and whatever it catches; or lets the
    /// next one run.
    pub(crate) fn set_killed(&self, why: Option<&'static str>) {
        self.killed.set(why);
    }
}

/// Has the machine count.
///
/// # Safety
/// `state` is a live machine that `shared` outlives.
pub(super) unsafe fn install(state: *mut ffi::lua_State, shared: &Shared) {
    // SAFETY: as promised. mlua leaves the main thread's data to us.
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
        // Nothing may be stopped here, but a loop that makes large strings has few turns.
        // SAFETY: the machine has called us; the number asks for all of its memory.
        return shared.pace.weigh(unsafe { ffi::lua_totalbytes(state, -1) });
    }
    match shared.pace.left.get() {
        // SAFETY: the machine has called us with its running thread.
        0 => unsafe { rest(state, &shared.pace) },
        left => shared.pace.left.set(left - 1),
    }
}

/// The share is used up.
///
/// # Safety
/// `state` is the thread that runs.
#[cold]
unsafe fn rest(state: *mut ffi::lua_State, pace: &Pace) {
    if pace.paused.get() {
        // A thread within the script has paused, and the others pass it on.
        return;
    }
    // SAFETY: the machine allows for errors and for yielding here.
    unsafe {
        if let Some(why) = pace.killed.get() {
            // What is left stays 0: who catches this is told again.
            super::call::raise(state, why);
        }
        if ffi::lua_isyieldable(state) != 0 && pace.pinned.get() == 0 {
            pace.paused.set(true);
            ffi::lua_yield(state, 0);
            return;
        }
        pace.stuck.set(pace.stuck.get() + 1);
        let (most, why) = if pace.loading.get() { (LOADING, TIMEOUT) } else { (MOST, STUCK) };
        let over = pace.stuck.get().saturating_sub(most);
        if over > 0 {
            // Enough for handlers of errors; less each time, so that who catches it ends, too.
            pace.left.set(HANDLING.checked_shr(over).unwrap_or(0));
            super::call::raise(state, why);
        }
        pace.left.set(SHARE);
    }
}
