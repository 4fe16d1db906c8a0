//! Checks whether Holdfast can have a search index of Redis or Valkey, and prints its FT.CREATE.

use crate::report::{Check, Finding, Severity};
use search::Definition;
use wire::value::Value;
use wire::words;

/// The finding for an index, from the reply to FT.INFO in RESP2.
pub(crate) fn assess(name: &str, info: &Value, in_cluster: bool) -> Finding {
    let definition = match Definition::from_info(name.as_bytes(), info) {
        Ok(definition) => definition,
        Err(error) => {
            let message = format!("is a search index that Holdfast rejects: {error}");
            let next_step = "Define the index without that feature, or stop using it.";
            return Check::Modules.finding(Severity::Blocker, name, message, next_step);
        }
    };
    let message = format!("is a search index: FT.CREATE {}", command_line(&definition.to_args()));
    let next_step = if in_cluster {
        "A cluster with both Redis and Holdfast nodes cannot search. Mirror into a self-managing \
         cluster, which copies the index. Repeat any FT.ALIASADD there."
    } else {
        "A replica or a mirror copies the index, but not its aliases. After a start on the data \
         files or a restore, run this command."
    };
    Check::Modules.finding(Severity::Warning, name, message, next_step)
}

/// The arguments as the prompt of `holdfast cli` reads them.
fn command_line(args: &[Vec<u8>]) -> String {
    let mut line = Vec::new();
    for arg in args {
        if words::needs_quotes(arg) {
            words::quote(arg, &mut line);
        } else {
            line.extend_from_slice(arg);
        }
        line.push(b' ');
    }
    String::from_utf8_lossy(line.trim_ascii_end()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use search::{Index, Progress, View};
    use wire::reply::{Protocol, Reply};

    fn definition(line: &str) -> Definition {
        let args = words::split(line.as_bytes()).unwrap();
        Definition::parse(&Vec::from_iter(args.iter().map(Vec::as_slice))).unwrap()
    }

    fn info_of(line: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        let progress = Progress { is_indexing: false, fraction_indexed: 1.0, cursors: 0 };
        let index = Index::new(definition(line), [0; 16]);
        let view = View { index: &index, overlay: None };
        view.info(progress, &mut Reply::new(&mut bytes, Protocol::Resp2));
        bytes
    }

    fn assess_reply(reply: &[u8], in_cluster: bool) -> Finding {
        assess("books", &wire::value::decode(reply).unwrap().unwrap().0, in_cluster)
    }

    #[test]
    fn the_printed_command_creates_the_same_index() {
        for line in [
            "books SCHEMA title TEXT WEIGHT 2 NOSTEM SORTABLE tags TAG SEPARATOR ; CASESENSITIVE",
            "books PREFIX 2 'a b' c FILTER '@year > 5' STOPWORDS 1 the SCHEMA year NUMERIC at GEO",
            "books ON JSON LANGUAGE german SCHEMA $.tags[*] AS tags TAG INDEXMISSING \
             $.v AS v VECTOR HNSW 8 TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP M 8 INDEXMISSING",
        ] {
            let finding = assess_reply(&info_of(line), false);
            assert_eq!(finding.severity, Severity::Warning, "{}", finding.message);
            let printed = finding.message.split_once("FT.CREATE ").unwrap().1;
            assert_eq!(definition(printed).to_args(), definition(line).to_args(), "{printed}");
        }
    }

    #[test]
    fn an_index_that_cannot_be_created_is_a_blocker() {
        let info = String::from_utf8(info_of("books SCHEMA area GEO")).unwrap();
        assert!(assess_reply(info.as_bytes(), true).next_step.contains("Mirror"));
        assert_eq!(assess_reply(b"*0\r\n", false).severity, Severity::Blocker);
        let shape = info.replace("$3\r\nGEO\r\n", "+GEOSHAPE\r\n").replace("+GEO\r", "+GEOSHAPE\r");
        let finding = assess_reply(shape.as_bytes(), false);
        assert_eq!(finding.severity, Severity::Blocker);
        assert!(finding.message.contains("GEOSHAPE"), "{}", finding.message);
    }
}
