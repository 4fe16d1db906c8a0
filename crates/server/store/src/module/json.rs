//! JSON documents as values of the type `ReJSON-RL`.

use super::{Load, ModuleType, ModuleValue};
use json::Document;

/// JSON text, which every release of Redis and Valkey with JSON reads.
const TEXT_VERSION: u16 = 3;
/// CBOR, which Redis writes from 8.8 on.
const BINARY_VERSION: u16 = 4;

pub(super) const TYPE: ModuleType = ModuleType {
    name: "ReJSON-RL",
    version: TEXT_VERSION,
    loader,
    create_command: ("JSON.SET", "$"),
};

fn loader(version: u16) -> Option<Load> {
    match version {
        TEXT_VERSION => Some(|text| Some(Box::new(Document::load_text(text).ok()?))),
        BINARY_VERSION => Some(|bytes| Some(Box::new(Document::load_binary(bytes).ok()?))),
        _ => None,
    }
}

impl ModuleValue for Document {
    fn module_type(&self) -> &'static ModuleType {
        &TYPE
    }

    fn share(&self) -> Box<dyn ModuleValue> {
        Box::new(self.clone())
    }

    fn footprint(&self) -> usize {
        Document::footprint(self)
    }

    fn take_copied(&mut self) -> usize {
        Document::take_copied(self)
    }

    fn free(self: Box<Self>, pause: &mut dyn FnMut()) -> usize {
        Document::free(*self, pause)
    }

    fn save(&self) -> Vec<u8> {
        let mut text = Vec::new();
        self.write_text(&mut text);
        text
    }
}
