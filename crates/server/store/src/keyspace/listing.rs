//! Runs a [`KeyListing`] beside other commands. There is at most one at a time.

use super::{Database, Keyspace};
use crate::key_listing::KeyListing;
use wire::bus::SlotSet;

impl Keyspace {
    /// Starts to report changes to a listing, in place of any earlier one.
    pub fn begin_listing(&mut self, listing: KeyListing) {
        self.snapshot.replace_listing(Some(Box::new(listing)));
    }

    /// Continues the listing for about this many keys. Returns whether it is complete.
    pub fn advance_listing(&mut self, keys: usize) -> bool {
        let Some(mut listing) = self.snapshot.replace_listing(None) else { return false };
        listing.advance(self, keys);
        let is_complete = listing.is_complete();
        self.snapshot.replace_listing(Some(listing));
        is_complete
    }

    /// The memory that the listing has taken. No key is evicted for it.
    pub fn listing_bytes(&self) -> u64 {
        self.snapshot.listing_bytes() as u64
    }

    /// Ends the listing, complete or not.
    pub fn take_listing(&mut self) -> Option<KeyListing> {
        self.snapshot.replace_listing(None).map(|listing| *listing)
    }

    /// Completes the listing before whole tables change, whose keys it would not learn of.
    pub(super) fn complete_listing(&mut self) {
        self.advance_listing(usize::MAX);
    }

    /// In cluster mode, the slots whose keys KEYS and SCAN leave out.
    pub(crate) fn unlisted_slots(&self) -> Option<SlotSet> {
        let Database::Slotted(slots) = &self.databases[0] else { return None };
        Some(slots.counts.hidden.without(&self.migration.given))
    }
}
