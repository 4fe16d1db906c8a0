//! The languages whose words can be stemmed, and the stop words.

use std::collections::BTreeSet;

use rust_stemmers::{Algorithm, Stemmer};

use crate::Error;
use crate::error::quoted;

/// Redis does not stem shorter words.
const STEMMED_BYTES_MIN: usize = 4;
/// No language has longer words, and some stemmers take quadratic time.
const STEMMED_BYTES_MAX: usize = 128;

const LANGUAGES: [Language; 18] = [
    Language::ENGLISH,
    Language::new("arabic", Algorithm::Arabic),
    Language::new("danish", Algorithm::Danish),
    Language::new("dutch", Algorithm::Dutch),
    Language::new("finnish", Algorithm::Finnish),
    Language::new("french", Algorithm::French),
    Language::new("german", Algorithm::German),
    Language::new("greek", Algorithm::Greek),
    Language::new("hungarian", Algorithm::Hungarian),
    Language::new("italian", Algorithm::Italian),
    Language::new("norwegian", Algorithm::Norwegian),
    Language::new("portuguese", Algorithm::Portuguese),
    Language::new("romanian", Algorithm::Romanian),
    Language::new("russian", Algorithm::Russian),
    Language::new("spanish", Algorithm::Spanish),
    Language::new("swedish", Algorithm::Swedish),
    Language::new("tamil", Algorithm::Tamil),
    Language::new("turkish", Algorithm::Turkish),
];

/// A language with a Snowball stemmer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Language {
    pub(crate) name: &'static str,
    algorithm: Algorithm,
}

impl Language {
    pub(crate) const ENGLISH: Language = Language::new("english", Algorithm::English);

    const fn new(name: &'static str, algorithm: Algorithm) -> Language {
        Language { name, algorithm }
    }

    pub(crate) fn parse(name: &[u8]) -> Result<Language, Error> {
        let mut known = LANGUAGES.into_iter();
        known
            .find(|language| name.eq_ignore_ascii_case(language.name.as_bytes()))
            .ok_or_else(|| Error::unsupported(format!("LANGUAGE {}", quoted(name))))
    }

    /// Returns the stem of a lower-case word of a document, if it differs from the word.
    pub(crate) fn indexed_stem(self, word: &[u8]) -> Option<Vec<u8>> {
        if word.len() < STEMMED_BYTES_MIN { None } else { self.stem(word) }
    }

    /// Returns the stem of a lower-case word, if it differs from the word.
    pub(crate) fn stem(self, word: &[u8]) -> Option<Vec<u8>> {
        if word.len() > STEMMED_BYTES_MAX {
            return None;
        }
        let word = str::from_utf8(word).ok()?;
        let stem = Stemmer::create(self.algorithm).stem(word);
        (stem != word && !stem.is_empty()).then(|| stem.into_owned().into_bytes())
    }
}

/// The words that are neither indexed nor searched for.
#[derive(Clone, Debug)]
pub(crate) enum StopWords {
    Default,
    Listed(BTreeSet<Vec<u8>>),
}

impl StopWords {
    pub(crate) fn contains(&self, word: &[u8]) -> bool {
        match self {
            StopWords::Listed(words) => words.contains(word),
            StopWords::Default => DEFAULT_STOP_WORDS
                .get(word.len())
                .is_some_and(|words| words.iter().any(|known| known.as_bytes() == word)),
        }
    }
}

/// The list in Redis's documentation, by length.
const DEFAULT_STOP_WORDS: [&[&str]; 6] = [
    &[],
    &["a"],
    &["an", "as", "at", "be", "by", "if", "in", "is", "it", "no", "of", "on", "or", "to"],
    &["and", "are", "but", "for", "not", "the", "was"],
    &["into", "such", "that", "then", "they", "this", "will", "with"],
    &["their", "there", "these"],
];
