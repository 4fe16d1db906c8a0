//! Compares each kind of index with a scan of the documents, under random puts and removes.

use std::collections::BTreeMap;

use super::*;

pub(super) const SCHEMA: &str = "ON JSON SCHEMA \
    $.title AS title TEXT NOSTEM $.body AS body TEXT NOSTEM \
    $.tags AS tags TAG INDEXMISSING $.one AS one NUMERIC $.many AS many NUMERIC \
    $.place AS place GEO $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
const WORDS: [&str; 8] = ["red", "reed", "green", "grey", "blue", "glue", "gold", "old"];

#[derive(Clone, Debug)]
pub(super) struct Model {
    title: Vec<&'static str>,
    body: Vec<&'static str>,
    tags: Option<Vec<&'static str>>,
    one: i32,
    many: Vec<i32>,
    place: (f64, f64),
    vector: [i32; 2],
}

pub(super) type Predicate = Box<dyn Fn(&Model) -> bool>;

/// The first words are the most frequent, so that lists of very different lengths meet.
fn word(random: &mut Random) -> &'static str {
    let bound = 1 + random.below(WORDS.len());
    WORDS[random.below(bound)]
}

fn number(random: &mut Random) -> i32 {
    random.below(200) as i32 - 100
}

fn place(random: &mut Random) -> (f64, f64) {
    let longitude = random.pick(&[-179.0, 0.0, 179.0]) + f64::from(number(random)) / 101.0;
    (longitude, random.pick(&[0.0, 83.0]) + f64::from(number(random)) / 101.0)
}

impl Model {
    pub(super) fn new(random: &mut Random) -> Model {
        let mut words = |max| (0..random.below(max)).map(|_| word(random)).collect::<Vec<_>>();
        let (title, body, tags) = (words(3), words(9), words(4));
        Model {
            title,
            body,
            tags: (random.below(5) > 0).then_some(tags),
            one: number(random),
            many: (0..random.below(3)).map(|_| number(random)).collect(),
            place: place(random),
            vector: [number(random) / 10, number(random) / 10],
        }
    }

    pub(super) fn document(&self) -> Document {
        let tags = self.tags.as_ref().map_or(String::new(), |tags| format!(r#""tags":{tags:?},"#));
        let Model { one, many, vector, place: (longitude, latitude), .. } = self;
        let (title, body) = (self.title.join(" "), self.body.join(", "));
        json(&format!(
            r#"{{{tags}"title":"{title}","body":"{body}","one":{one},"many":{many:?},
            "place":"{longitude},{latitude}","v":{vector:?}}}"#
        ))
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        self.title.iter().chain(&self.body).copied()
    }

    fn squared_length(&self) -> i32 {
        self.vector.iter().map(|element| element * element).sum()
    }

    /// By the law of cosines, which the index does not use.
    fn distance_km(&self, (longitude, latitude): (f64, f64)) -> f64 {
        let (from, to) = (self.place.1.to_radians(), latitude.to_radians());
        let across = (self.place.0 - longitude).to_radians().cos();
        (from.sin() * to.sin() + from.cos() * to.cos() * across).min(1.0).acos() * 6372.797560856
    }
}

fn case(query: String, predicate: impl Fn(&Model) -> bool + 'static) -> (String, Predicate) {
    (query, Box::new(predicate))
}

fn leaf(random: &mut Random) -> (String, Predicate) {
    let (first, second) = (word(random), word(random));
    let min = number(random);
    let (width, centre) = (random.pick(&[0, 3, 150]), place(random));
    let max = min + width;
    let radius = random.pick(&[20.5, 130.5, 9000.5]);
    match random.below(13) {
        0 => case(first.into(), move |model| model.words().any(|word| word == first)),
        1 => case(format!("@title:{first}"), move |model| model.title.contains(&first)),
        2 => case(format!("{}*", &first[..2]), move |model| {
            model.words().any(|word| word.starts_with(&first[..2]))
        }),
        3 => case(format!("@body:*{}", &first[1..]), move |model| {
            model.body.iter().any(|word| word.ends_with(&first[1..]))
        }),
        4 => case(format!("@body:\"{first} {second}\""), move |model| {
            model.body.windows(2).any(|pair| pair == [first, second])
        }),
        5 => case(format!("@body:({first} {second})=>{{$slop:1}}"), move |model| {
            let near = |at: usize| &model.body[at..model.body.len().min(at + 3)];
            (0..model.body.len()).any(|at| near(at).contains(&first) && near(at).contains(&second))
        }),
        6 => case(format!("@tags:{{{first} | {second}}}"), move |model| {
            model.tags.iter().flatten().any(|tag| [first, second].contains(tag))
        }),
        7 => case("ismissing(@tags)".into(), |model| model.tags.is_none()),
        8 => case(format!("@one:[{min} {max}]"), move |model| (min..=max).contains(&model.one)),
        9 => case(format!("@many:[({min} ({max}]"), move |model| {
            model.many.iter().any(|&number| min < number && number < max)
        }),
        10 => case(format!("@place:[{} {} {radius} km]", centre.0, centre.1), move |model| {
            model.distance_km(centre) <= radius
        }),
        11 => case(format!("@v:[VECTOR_RANGE {width} $origin]"), move |model| {
            model.squared_length() <= width
        }),
        _ => case(format!("~{first}"), |_| true),
    }
}

pub(super) fn query(random: &mut Random, depth: usize) -> (String, Predicate) {
    if depth == 0 {
        return leaf(random);
    }
    let right_depth = random.below(depth);
    let ((left, first), (right, second)) = (query(random, depth - 1), query(random, right_depth));
    match random.below(4) {
        0 => case(format!("-({left})"), move |model| !first(model)),
        1 => case(format!("({left}) | ({right})"), move |model| first(model) || second(model)),
        _ => case(format!("({left}) ({right})"), move |model| first(model) && second(model)),
    }
}

pub(super) fn with_origin(query: &str, options: &str) -> Vec<Vec<u8>> {
    [command(query, options), split("DIALECT 2 PARAMS 2 origin"), vec![floats(&[0.0; 2])]].concat()
}

fn change(
    index: &mut Index,
    models: &mut BTreeMap<String, Model>,
    key: String,
    random: &mut Random,
) {
    let mut model = Model::new(random);
    match (random.below(4), models.remove(&key)) {
        (0, _) => {
            index.remove(key.as_bytes());
            return;
        }
        (1, Some(old)) => model = Model { one: model.one, ..old },
        (2, Some(old)) => model = Model { title: model.title, tags: model.tags, ..old },
        _ => {}
    }
    index.put(key.as_bytes(), model.document(), None);
    models.insert(key, model);
}

fn compare(index: &Index, reloaded: &Index, models: &BTreeMap<String, Model>, random: &mut Random) {
    let depth = random.below(4);
    let (query, predicate) = query(random, depth);
    let mut matches: Vec<_> = models.iter().filter(|(_, model)| predicate(model)).collect();
    let join = |matches: &[(&String, &Model)]| {
        matches.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(keys_of(index, with_origin(&query, "")), join(&matches), "{query}");

    // The page of a sort is a part of the sorted scan.
    matches.sort_by_key(|(key, model)| (model.one, *key));
    let page = join(&matches[matches.len().min(2)..matches.len().min(7)]);
    let reply = search_args(index, &with_origin(&query, "NOCONTENT SORTBY one LIMIT 2 5"));
    assert_eq!(reply, format!("[{}]", format!(":{} {page}", matches.len()).trim()), "{query}");

    matches.sort_by_key(|(key, model)| (model.squared_length(), *key));
    matches.truncate(4);
    matches.sort_by_key(|(key, _)| *key);
    let nearest = with_origin(&format!("({query})=>[KNN 4 @v $origin]"), "");
    assert_eq!(keys_of(index, nearest), join(&matches), "{query}");

    // The best page is the beginning of the full ranking, whatever the order of loading was.
    let ranked = |index, limit| {
        search_args(index, &with_origin(&query, &format!("NOCONTENT WITHSCORES LIMIT 0 {limit}")))
    };
    assert!(ranked(reloaded, 300).starts_with(ranked(index, 3).trim_end_matches(']')), "{query}");
}

fn run(seed: u64, key_count: usize, query_count: usize) {
    let mut random = Random(seed);
    let (mut index, mut models) = (create(SCHEMA), BTreeMap::new());
    for _ in 0..2 {
        for _ in 0..key_count * 2 {
            let prefix = random.pick(&["k", "a-long-common-prefix:"]);
            let key = format!("{prefix}{}", random.below(key_count / 2));
            change(&mut index, &mut models, key, &mut random);
        }
        let mut reloaded = create(SCHEMA);
        for (key, model) in models.iter().rev() {
            reloaded.put(key.as_bytes(), model.document(), None);
        }
        assert!(index.keys().eq(models.keys().map(String::as_bytes)));
        for _ in 0..query_count {
            compare(&index, &reloaded, &models, &mut random);
        }
    }
    for key in models.keys() {
        index.remove(key.as_bytes());
    }
    assert_eq!((index.len(), index.total_length), (0, 0));
    assert!(index.text.words.terms.is_empty());
}

#[test]
fn small_indexes_agree_with_a_scan() {
    for seed in 0..20 {
        run(seed, 40, 25);
    }
}

#[test]
fn an_index_with_many_blocks_agrees_with_a_scan() {
    run(100, 3000, 40);
}

#[test]
fn a_range_agrees_with_a_scan_among_many_candidates() {
    let mut index = create("SCHEMA n NUMERIC t TAG");
    for number in 0..12_000 {
        let fields =
            [("n", &*number.to_string()), ("t", if number % 2 == 0 { "even" } else { "odd" })];
        index.put(format!("{number:05}").as_bytes(), hash(&fields), None);
    }
    for (max, total) in [(99, 50), (999, 500), (9999, 5000)] {
        let query = format!("@t:{{odd}} @n:[0 {max}]");
        assert_eq!(
            search(&index, &query, "NOCONTENT LIMIT 0 2"),
            format!("[:{total} 00001 00003]")
        );
    }
    // The matches are last in the order of the keys.
    assert_eq!(search(&index, "@n:[9000 inf]", "NOCONTENT LIMIT 0 1"), "[:3000 09000]");
}

#[test]
fn a_graph_finds_most_of_the_nearest_matches_of_a_filter() {
    let mut random = Random(1);
    let mut index = create(
        "ON JSON SCHEMA $.n AS n NUMERIC \
         $.v AS v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 EF_CONSTRUCTION 20",
    );
    for number in 0..2000 {
        let vector = [random.below(100_000), random.below(100_000)];
        let document = json(&format!(r#"{{"n":{number},"v":{vector:?}}}"#));
        index.put(number.to_string().as_bytes(), document, None);
    }
    assert!(index.has_work());
    while index.maintain(100_000) {}
    for filter in ["*", "@n:[0 1500]", "@n:[0 30]"] {
        let nearest = |policy| {
            keys_of(&index, with_origin(&format!("{filter}=>[KNN 10 @v $origin {policy}]"), ""))
        };
        let (found, exact) = (nearest("EF_RUNTIME 20"), nearest("HYBRID_POLICY ADHOC_BF"));
        let exact: Vec<_> = exact.split(' ').collect();
        assert_eq!((found.split(' ').count(), exact.len()), (10, 10));
        assert!(found.split(' ').filter(|key| exact.contains(key)).count() >= 9, "{filter}");
    }
}
