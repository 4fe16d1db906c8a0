//! Snapshot formats: RDB, or commands for an AOF base file without an RDB preamble.

use super::Aux;
use store::aof;
use store::keyspace::Keyspace;
use store::rdb::{self, Encoded, Format, Options, Sizes};
use store::snapshot::Records;

/// Encodes the portions of a snapshot.
pub(super) enum Encoder {
    Rdb(Box<rdb::Encoder>),
    Commands(Box<aof::Encoder>),
}

/// A snapshot's encoded header and the encoder for the rest.
pub(crate) struct SnapshotFormat {
    pub(super) encoder: Encoder,
    pub(super) header: Encoded,
    /// The RDB format, if it is one.
    pub(super) format: Format,
}

impl SnapshotFormat {
    /// RDB format with these AUX fields.
    pub(crate) fn rdb(options: Options, format: Format, aux: &Aux, keyspace: &Keyspace) -> Self {
        let aux: Vec<_> = aux.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let (mut encoder, mut header) = (rdb::Encoder::new(options, format), Encoded::default());
        encoder.begin(&aux, &keyspace.functions, &mut header);
        encoder.indexes(keyspace.index_definitions(), &mut header);
        SnapshotFormat { encoder: Encoder::Rdb(Box::new(encoder)), header, format }
    }

    /// Command format, which begins with the annotations `first`.
    pub(crate) fn commands(first: &str, mut encoder: aof::Encoder, keyspace: &Keyspace) -> Self {
        let mut header = Encoded::default();
        encoder.begin(first, &keyspace.functions, &mut header);
        encoder.indexes(keyspace.index_definitions(), &mut header);
        SnapshotFormat {
            encoder: Encoder::Commands(Box::new(encoder)),
            header,
            format: Format::default(),
        }
    }
}

impl SnapshotFormat {
    /// Encodes a complete snapshot that has no keys.
    pub(crate) fn without_keys(mut self) -> Vec<u8> {
        self.encoder.finish(&mut self.header);
        self.header.to_vec()
    }
}

impl Encoder {
    /// Encodes the next piece of a portion. Returns whether the portion is finished.
    pub(super) fn records(
        &mut self,
        portion: &Records,
        sizes: &[Sizes],
        out: &mut Encoded,
        pause: &mut dyn FnMut(),
    ) -> bool {
        match self {
            Encoder::Rdb(encoder) => encoder.records(portion, sizes, out, pause),
            Encoder::Commands(encoder) => encoder.records(portion, out),
        }
    }

    /// Writes the trailer.
    pub(super) fn finish(&mut self, out: &mut Encoded) {
        match self {
            Encoder::Rdb(encoder) => encoder.finish(out),
            Encoder::Commands(encoder) => encoder.finish(out),
        }
    }
}
