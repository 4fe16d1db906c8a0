//! The parts of `jemalloc.h` that the allocator uses. `native/jemalloc.rs` builds the library.

use std::ffi::{c_char, c_int, c_uint, c_void};

/// `MALLOCX_ZERO`.
pub(super) const ZERO: c_int = 0x40;

/// `MALLOCX_ALIGN`, for a power of two.
#[inline]
pub(super) fn align(bytes: usize) -> c_int {
    bytes.trailing_zeros() as c_int
}

unsafe extern "C" {
    #[link_name = "_rjem_mallocx"]
    pub(super) fn mallocx(size: usize, flags: c_int) -> *mut c_void;
    #[link_name = "_rjem_rallocx"]
    pub(super) fn rallocx(at: *mut c_void, size: usize, flags: c_int) -> *mut c_void;
    #[link_name = "_rjem_sdallocx"]
    pub(super) fn sdallocx(at: *mut c_void, size: usize, flags: c_int);
    #[link_name = "_rjem_mallctl"]
    pub(super) fn mallctl(
        name: *const c_char,
        old: *mut c_void,
        old_len: *mut usize,
        new: *mut c_void,
        new_len: usize,
    ) -> c_int;
}

/// `extent_hooks_t`: the functions through which an arena manages its pages.
#[derive(Clone, Copy)]
#[repr(C)]
pub(super) struct ExtentHooks {
    pub(super) alloc: Option<Alloc>,
    pub(super) dalloc: Opaque,
    pub(super) destroy: Opaque,
    pub(super) commit: Opaque,
    pub(super) decommit: Opaque,
    pub(super) purge_lazy: Opaque,
    pub(super) purge_forced: Option<Purge>,
    pub(super) split: Option<Split>,
    pub(super) merge: Opaque,
}

/// A hook that is only copied, never called from Rust.
type Opaque = Option<unsafe extern "C" fn()>;
type Hooks = *mut ExtentHooks;
type Address = *mut c_void;
type Alloc =
    unsafe extern "C" fn(Hooks, Address, usize, usize, *mut bool, *mut bool, c_uint) -> Address;
type Purge = unsafe extern "C" fn(Hooks, Address, usize, usize, usize, c_uint) -> bool;
type Split = unsafe extern "C" fn(Hooks, Address, usize, usize, usize, bool, c_uint) -> bool;
