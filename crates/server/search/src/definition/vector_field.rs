//! The options of a VECTOR attribute.

use vector::{Algorithm, Element, Metric};

use crate::args::{self, Args, keyword};
use crate::{Error, limits};

const ELEMENTS: [(&str, Element); 6] = [
    ("FLOAT32", Element::Float32),
    ("FLOAT64", Element::Float64),
    ("FLOAT16", Element::Float16),
    ("BFLOAT16", Element::BFloat16),
    ("INT8", Element::Int8),
    ("UINT8", Element::Uint8),
];
const METRICS: [(&str, Metric); 3] =
    [("L2", Metric::L2), ("IP", Metric::InnerProduct), ("COSINE", Metric::Cosine)];
const M_MAX: usize = 512;
const EF_CONSTRUCTION_MAX: usize = 4096;

/// How vectors are stored, and the defaults for searching them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VectorOptions {
    pub(crate) element: Element,
    pub(crate) dimensions: usize,
    pub(crate) metric: Metric,
    pub(crate) algorithm: Algorithm,
    pub(crate) ef_runtime: usize,
    pub(crate) epsilon: f64,
}

impl VectorOptions {
    pub(super) fn parse(args: &mut Args<'_>) -> Result<VectorOptions, Error> {
        let algorithm = keyword(args.value("vector similarity algorithm")?);
        let is_graph = match algorithm.as_str() {
            "FLAT" => false,
            "HNSW" => true,
            "SVS-VAMANA" => return Err(Error::Unsupported(algorithm)),
            _ => return Err(args::malformed("vector similarity algorithm")),
        };
        let mut args = Args::new(args.list("vector similarity number of parameters")?);
        let (mut element, mut dimensions, mut metric) = (None, None, None);
        let (mut m, mut ef_construction, mut ef_runtime, mut epsilon) = (16, 200, 10, 0.01);
        while let Some(arg) = args.next() {
            let option = keyword(arg);
            let label = format!("vector similarity {algorithm} index `{option}`");
            let mut count_in = |range: std::ops::RangeInclusive<usize>| {
                let count = args.count(&label)?;
                if range.contains(&count) { Ok(count) } else { Err(args::out_of_range(&label)) }
            };
            match option.as_str() {
                "DIM" => dimensions = Some(count_in(1..=usize::MAX)?),
                "INITIAL_CAP" | "BLOCK_SIZE" => _ = count_in(0..=usize::MAX)?,
                "M" if is_graph => m = count_in(2..=M_MAX)?,
                "EF_CONSTRUCTION" if is_graph => {
                    ef_construction = count_in(1..=EF_CONSTRUCTION_MAX)?;
                }
                "EF_RUNTIME" if is_graph => ef_runtime = count_in(1..=usize::MAX)?,
                "EPSILON" if is_graph => {
                    epsilon = args.number(&label)?;
                    if !epsilon.is_finite() || epsilon <= 0.0 {
                        return Err(args::out_of_range(&label));
                    }
                }
                "TYPE" => element = Some(choose(&ELEMENTS, &mut args, &label)?),
                "DISTANCE_METRIC" => metric = Some(choose(&METRICS, &mut args, &label)?),
                "COMPRESSION" | "RERANK" | "TRAINING_THRESHOLD" => {
                    return Err(Error::Unsupported(option));
                }
                _ => {
                    let text = format!("Bad arguments for algorithm {algorithm}: {option}");
                    return Err(Error::Invalid(text));
                }
            }
        }
        let missing = |option: &str| {
            Error::invalid(format!(
                "Missing mandatory parameter: cannot create {algorithm} index without specifying \
                 {option} argument"
            ))
        };
        let element = element.ok_or_else(|| missing("TYPE"))?;
        let dimensions = dimensions.ok_or_else(|| missing("DIM"))?;
        let metric = metric.ok_or_else(|| missing("DISTANCE_METRIC"))?;
        limits::DIMENSIONS.check(dimensions)?;
        let algorithm =
            if is_graph { Algorithm::Hnsw { m, ef_construction } } else { Algorithm::Flat };
        Ok(VectorOptions { element, dimensions, metric, algorithm, ef_runtime, epsilon })
    }

    pub(super) fn write_args(&self, args: &mut Vec<Vec<u8>>) {
        let mut options = vec![
            ("TYPE", self.element_name().to_owned()),
            ("DIM", self.dimensions.to_string()),
            ("DISTANCE_METRIC", self.metric_name().to_owned()),
        ];
        if let Algorithm::Hnsw { m, ef_construction } = self.algorithm {
            options.extend([
                ("M", m.to_string()),
                ("EF_CONSTRUCTION", ef_construction.to_string()),
                ("EF_RUNTIME", self.ef_runtime.to_string()),
                ("EPSILON", self.epsilon.to_string()),
            ]);
        }
        args.extend([self.algorithm_name().into(), (options.len() * 2).to_string().into()]);
        args.extend(options.into_iter().flat_map(|(name, value)| [name.into(), value.into()]));
    }

    pub(crate) fn is_graph(&self) -> bool {
        matches!(self.algorithm, Algorithm::Hnsw { .. })
    }

    pub(crate) fn vector_bytes(&self) -> usize {
        self.dimensions * self.element.size()
    }

    pub(crate) fn algorithm_name(&self) -> &'static str {
        if self.is_graph() { "HNSW" } else { "FLAT" }
    }

    pub(crate) fn element_name(&self) -> &'static str {
        name_of(&ELEMENTS, self.element)
    }

    pub(crate) fn metric_name(&self) -> &'static str {
        name_of(&METRICS, self.metric)
    }
}

fn choose<T: Copy>(table: &[(&str, T)], args: &mut Args<'_>, label: &str) -> Result<T, Error> {
    args::lookup(table, args.value(label)?).ok_or_else(|| args::malformed(label))
}

fn name_of<T: PartialEq>(table: &[(&'static str, T)], value: T) -> &'static str {
    table.iter().find(|(_, known)| *known == value).expect("the table lists every variant").0
}
