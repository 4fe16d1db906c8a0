//! A command with many elements, which may build its value at once, against one command for each.

use crate::support::harness::Store;
use store::random::Random;

/// Returns the words of each element. Some lists repeat one, or have a long one.
fn elements(random: &mut Random, kind: &str) -> Vec<String> {
    let count = [3, 4, 32, 33, 64, 65, 128, 129, 513, 5000][random.below(10) as usize];
    let (range, long) = ([50, 1 << 20, 1 << 40][random.below(3) as usize], random.below(2 * count));
    let element = |index| {
        let (name, number) = (random.below(range) as i64 - 9, random.below(9));
        let padding =
            "x".repeat(if index == long { [65, 600, 20_000][number as usize % 3] } else { 0 });
        match kind {
            "sadd" => format!("{name}{padding}"),
            "zadd" => format!("{number}.5 {name}{padding}"),
            _ => format!("{name} {number}{padding}"),
        }
    };
    (0..count).map(element).collect()
}

fn write(store: &mut Store, kind: &str, key: &str, elements: &[String]) -> i64 {
    let options =
        if kind == "hsetex" { format!("ex 99 fields {}", elements.len()) } else { "".into() };
    let line = format!("{kind} {key} {options} {}", elements.join(" ")).replace("  ", " ");
    store.show(&line)[1..].parse().expect("a number")
}

fn contents(store: &mut Store, kind: &str, key: &str, first: &str) -> Vec<String> {
    let read = match kind {
        "sadd" => format!("sort {key} alpha"),
        "zadd" => format!("zrange {key} 0 -1 withscores"),
        _ => format!("hgetall {key}"),
    };
    let reply = String::from_utf8(store.line(&read).reply).expect("text");
    let lines: Vec<&str> = reply.lines().skip(1).filter(|line| !line.starts_with('$')).collect();
    let mut items: Vec<String> = lines.chunks(2).map(|pair| pair.join(" ")).collect();
    if kind.starts_with('h') {
        items.sort();
        items.push(store.show(&format!("httl {key} fields 1 {first}")));
    }
    items.push(store.show(&format!("object encoding {key}")));
    items
}

#[test]
fn one_command_gives_the_same_value_as_many() {
    let mut random = Random::new(1);
    for kind in ["sadd", "zadd", "hset", "hsetex"].repeat(80) {
        let (mut store, elements) = (Store::new(false), elements(&mut random, kind));
        let first = elements[0].split(' ').next().expect("a word");
        // The second round overwrites, and the third changes what has been built.
        for elements in [&elements[..], &elements, &self::elements(&mut random, kind)] {
            let added: i64 = elements.chunks(1).map(|one| write(&mut store, kind, "b", one)).sum();
            let replied = write(&mut store, kind, "a", elements);
            assert_eq!(replied, if kind == "hsetex" { 1 } else { added }, "{kind}");
            let [built, grown] = ["a", "b"].map(|key| contents(&mut store, kind, key, first));
            assert!(built == grown, "{kind} of {} elements", elements.len());
        }
    }
}

#[test]
fn fields_are_found_in_any_order() {
    for write in ["hset h", "hsetex h ex 9 fields 4"] {
        let mut store = Store::new(false);
        store.show(&format!("{write} a b b c c d d a"));
        let fields = store.line("hmget h c d x a a d b").reply;
        assert_eq!(
            fields,
            b"*7\r\n$1\r\nd\r\n$1\r\na\r\n$-1\r\n$1\r\nb\r\n$1\r\nb\r\n$1\r\na\r\n$1\r\nc\r\n"
        );
        assert_eq!(store.line("hgetex h persist fields 7 c d x a a d b").reply, fields);
    }
}
