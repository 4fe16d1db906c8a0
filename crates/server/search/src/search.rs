//! FT.SEARCH.

mod highlight;
mod merge;
mod options;
mod ranking;

use wire::reply::Reply;

pub(crate) use self::merge::Hits;
use self::options::{Options, Property};
use self::ranking::Hit;
use crate::partial::{Layer, Scope};
use crate::plan::Matches;
use crate::request::Request;
use crate::source::Form;
use crate::value::Value;
use crate::{Budget, Error, Index, limits, results};

impl Index {
    /// Runs FT.SEARCH with the arguments after the index name. After an error, `reply` can hold the
    /// beginning of a reply.
    pub fn search(
        &self,
        args: &[&[u8]],
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        let search = Search::new(Layer { index: self, scope: Scope::default() }, args, budget)?;
        let hits = search.rank()?;
        let page = hits.get(search.options.offset..).unwrap_or_default();
        results::begin(search.matches.len(), page.len(), search.options.part_count(), reply);
        for hit in page {
            let start = reply.position();
            search.write_hit(hit, reply)?;
            search.budget.hold(reply.position() - start)?;
        }
        results::end(search.matches.len(), reply);
        Ok(())
    }
}

/// A search whose matches have been found.
struct Search<'a> {
    index: &'a Index,
    request: Request<'a>,
    options: Options<'a>,
    matches: Matches<'a>,
    sort_key: Option<Property<'a>>,
    /// The properties of RETURN.
    returned: Option<Vec<Property<'a>>>,
    budget: &'a Budget,
}

impl<'a> Search<'a> {
    fn new(
        Layer { index, scope }: Layer<'a>,
        args: &'a [&'a [u8]],
        budget: &'a mut Budget,
    ) -> Result<Self, Error> {
        let definition = index.definition();
        let (mut request, mut args) = Request::begin(args, definition, scope, budget)?;
        let mut options = Options::parse(&mut args, &mut request, definition, budget)?;
        let matches = Matches::find(index, &request, std::mem::take(&mut options.filters), budget)?;
        let sort_key = options.sort_key(definition, &matches)?;
        let returned = options.returned(definition, &matches)?;
        Ok(Search { index, request, options, matches, sort_key, returned, budget })
    }

    fn write_hit(&self, hit: &Hit, reply: &mut Reply<'_>) -> Result<(), Error> {
        self.budget.spend(10)?;
        results::begin_result(self.options.part_count(), reply);
        results::label("id", reply);
        reply.bulk(&self.index.entry(hit.id).key);
        if self.options.has_scores {
            results::label("score", reply);
            reply.double(hit.score);
        }
        if self.options.has_payloads {
            results::label("payload", reply);
            self.index.payload(hit.id, self.budget)?.unwrap_or(Value::Null).write(reply);
        }
        if self.options.has_sort_keys {
            results::label("sortkey", reply);
            match self.sort_value(hit.id)? {
                Some(Value::Number(number)) => reply.bulk(format!("#{number}").as_bytes()),
                Some(Value::Text(text)) => reply.bulk(&[b"$", &*text].concat()),
                _ => reply.null(),
            }
        }
        if self.options.has_content() {
            results::label("extra_attributes", reply);
            let start = reply.position();
            let count = self.write_properties(hit.id, reply)?;
            reply.insert(start, |reply| reply.map(count));
        }
        results::end_result(reply);
        Ok(())
    }

    /// Writes the names and values of a document's properties, and returns how many there are.
    fn write_properties(&self, id: u32, reply: &mut Reply<'_>) -> Result<usize, Error> {
        let form = self.request.reply_form();
        let decorated = self.decorated_texts(id)?;
        let mut names = Vec::new();
        let start = reply.position();
        let read = |property: &Property<'_>| {
            let text =
                decorated.iter().find(|(attribute, _)| Some(*attribute) == property.attribute);
            text.map_or_else(
                || self.read(id, property, form),
                |(_, text)| Ok(Some(Value::text(text))),
            )
        };
        let mut write = |name, value: Option<Value>| {
            if let Some(value) = value {
                reply.bulk(name);
                value.write(reply);
                names.push(name);
            }
            limits::RESULT_BYTES.check(reply.position() - start)
        };
        if let Some(returned) = &self.returned {
            for property in returned {
                write(property.name, read(property)?)?;
            }
            return Ok(names.len());
        }
        for distances in &self.matches.distances {
            write(&distances.name, distances.get(id).map(Value::Number))?;
        }
        if let Some(property) = self.sort_key.as_ref().filter(|key| !key.is_distance()) {
            write(property.name, read(property)?)?;
        }
        let mut count = names.len();
        results::visit_document(self.index, id, form, self.budget, |name, value| {
            if !names.contains(&name) {
                let fields = &self.index.definition().fields;
                let text = decorated
                    .iter()
                    .find(|(attribute, _)| fields[*attribute].location.identifier == name);
                let value = text.map_or(value, |(_, text)| text);
                self.budget.spend_bytes(value.len())?;
                reply.bulk(name);
                reply.bulk(value);
                count += 1;
            }
            Ok(())
        })?;
        Ok(count)
    }

    /// Returns the position in the schema and the text of each attribute after HIGHLIGHT and
    /// SUMMARIZE.
    fn decorated_texts(&self, id: u32) -> Result<Vec<(usize, Vec<u8>)>, Error> {
        let decoration = &self.options.decoration;
        if !decoration.is_requested() {
            return Ok(Vec::new());
        }
        let matched = self.matches.word_numbers(id, self.index, self.budget)?;
        let mut decorated = Vec::new();
        for text in self.index.numbered_texts(id, self.budget)? {
            let is_match = |number: Option<u32>| {
                number.is_some_and(|number| matched.binary_search(&number).is_ok())
            };
            let words: Vec<_> =
                text.words.into_iter().map(|(range, number)| (range, is_match(number))).collect();
            let name = &self.index.definition().fields[text.attribute].name;
            decorated
                .push((text.attribute, decoration.apply(name, text.text, &words, self.budget)?));
        }
        Ok(decorated)
    }

    fn read(&self, id: u32, property: &Property<'_>, form: Form) -> Result<Option<Value>, Error> {
        match &property.origin {
            options::Origin::Distance(position) => {
                Ok(self.matches.distances[*position].get(id).map(Value::Number))
            }
            options::Origin::Document(source) => self.index.read(id, source, form, self.budget),
        }
    }
}
