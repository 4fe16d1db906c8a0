//! An array that is too large to be packed.

use super::sequence::{Item, Iter, Sequence};
use super::{Release, Totals, Value};

#[derive(Clone, Debug)]
pub(crate) struct Array {
    elements: Sequence<Value>,
    totals: Totals,
}

impl Item for Value {
    fn free(self, release: &mut Release<'_>) {
        Value::free(self, release);
    }
}

impl Array {
    pub(crate) fn new(elements: Vec<Value>) -> Array {
        Array { totals: Totals::of(&elements), elements: Sequence::new(elements) }
    }

    pub(crate) fn len(&self) -> usize {
        self.elements.len()
    }

    pub(crate) fn size(&self) -> usize {
        self.totals.container_size()
    }

    pub(crate) fn footprint(&self) -> usize {
        self.totals.footprint + self.elements.footprint()
    }

    pub(crate) fn get(&self, position: usize) -> &Value {
        self.elements.get(position)
    }

    pub(crate) fn iter_from(&self, position: usize) -> Iter<'_, Value> {
        self.elements.iter_from(position)
    }

    pub(crate) fn update(
        &mut self,
        position: usize,
        copied: &mut usize,
        edit: impl FnOnce(&mut Value, &mut usize),
    ) {
        let element = self.elements.get_mut(position, copied);
        self.totals.subtract(element);
        edit(element, copied);
        self.totals.add(element);
    }

    pub(crate) fn insert(&mut self, position: usize, element: Value, copied: &mut usize) {
        self.totals.add(&element);
        self.elements.insert(position, element, copied);
    }

    pub(crate) fn remove(&mut self, position: usize, copied: &mut usize) -> Value {
        let element = self.elements.remove(position, copied);
        self.totals.subtract(&element);
        element
    }

    pub(crate) fn free(self, release: &mut Release<'_>) {
        self.elements.free(release);
    }
}
