//! Entry points for `fuzz/`: the Lua libraries without a server.

use crate::library;
use mlua::{Function, Lua, LuaString, MultiValue, Result, Table};

/// A VM with Redis's Lua libraries.
pub struct Libraries(Lua);

impl Libraries {
    /// Creates the VM.
    #[expect(clippy::new_without_default, reason = "creating a VM is not a default value")]
    pub fn new() -> Self {
        let lua = Lua::new();
        library::open(&lua).expect("there is memory");
        Self(lua)
    }

    /// Decodes the input with `cjson` and encodes it again.
    pub fn json(&self, text: &[u8]) -> Option<Vec<u8>> {
        self.again("cjson", "decode", "encode", text)
    }

    /// Unpacks the input with `cmsgpack` and packs it again.
    pub fn message_pack(&self, text: &[u8]) -> Option<Vec<u8>> {
        self.again("cmsgpack", "unpack", "pack", text)
    }

    /// Unpacks the input with `struct` and packs it again with the same format.
    pub fn structure(&self, format: &[u8], text: &[u8]) -> Option<Vec<u8>> {
        let call = || -> Result<Vec<u8>> {
            let (unpack, pack) =
                (self.function("struct", "unpack")?, self.function("struct", "pack")?);
            let format = self.0.create_string(format)?;
            let text = self.0.create_string(text)?;
            let mut values: MultiValue = unpack.call((&format, text))?;
            values.pop_back();
            values.push_front(mlua::Value::String(format));
            pack.call::<LuaString>(values).map(|text| text.as_bytes().to_vec())
        };
        call().ok()
    }

    /// Returns Luau's compile error for the input, if any.
    pub fn compile_error(&self, text: &[u8]) -> Option<String> {
        let chunk = self.0.load(text).set_mode(mlua::chunk::ChunkMode::Text);
        chunk.into_function().err().map(|error| error.to_string())
    }

    fn again(&self, library: &str, read: &str, write: &str, text: &[u8]) -> Option<Vec<u8>> {
        let call = || -> Result<Vec<u8>> {
            let (read, write) = (self.function(library, read)?, self.function(library, write)?);
            let values: MultiValue = read.call(self.0.create_string(text)?)?;
            write.call::<LuaString>(values).map(|text| text.as_bytes().to_vec())
        };
        call().ok()
    }

    fn function(&self, library: &str, name: &str) -> Result<Function> {
        self.0.globals().get::<Table>(library)?.get(name)
    }
}

/// Translates a text, and returns the result if it is Lua 5.1.
pub fn translate(text: &[u8]) -> Option<Vec<u8>> {
    crate::translate::translate(text).ok()
}
