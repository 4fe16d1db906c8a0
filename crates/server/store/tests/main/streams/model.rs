//! One stream in plain maps; replies are as `testkit::client::show` has them.

use std::collections::BTreeMap;
use testkit::client::show;
use wire::value::Value;

type Id = (u64, u64);

#[derive(Default)]
pub(super) struct Model {
    entries: BTreeMap<Id, String>,
    last: Id,
    groups: BTreeMap<String, Group>,
}

#[derive(Default)]
struct Group {
    last: Id,
    /// Consumer, time and count.
    pending: BTreeMap<Id, (String, u64, u64)>,
}

fn id(word: &str) -> Id {
    let (ms, seq) = word.split_once('-').expect("an ID");
    (number(ms) as u64, number(seq) as u64)
}

fn number(word: &str) -> usize {
    word.parse().expect("a number")
}

fn text(id: &Id) -> String {
    format!("{}-{}", id.0, id.1)
}

fn list(items: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", items.into_iter().collect::<Vec<_>>().join(" "))
}

/// Removes what is not to be kept, and replies how much that was.
fn keep<V>(map: &mut BTreeMap<Id, V>, keep: impl FnMut(&Id, &mut V) -> bool) -> String {
    let before = map.len();
    map.retain(keep);
    format!(":{}", before - map.len())
}

impl Model {
    pub(super) fn say(&mut self, line: &str, now: u64) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        let ids = || self.entries.keys().copied();
        let between = |from, to| ids().filter(move |at| id(from) <= *at && *at <= id(to));
        match words[..] {
            ["xadd", _, new, ..] if id(new) <= self.last => "-ERR".into(),
            ["xadd", _, new, ..] => {
                self.last = id(new);
                self.entries.insert(self.last, format!("[{}]", words[3..].join(" ")));
                new.into()
            }
            ["xlen", _] => format!(":{}", self.entries.len()),
            ["xdel", _, a, b] => keep(&mut self.entries, |at, _| ![id(a), id(b)].contains(at)),
            ["xtrim", _, "minid", least] => keep(&mut self.entries, |at, _| *at >= id(least)),
            ["xtrim", _, _, most] => {
                let newest_to_go = ids().nth_back(number(most));
                keep(&mut self.entries, |at, _| Some(*at) > newest_to_go)
            }
            ["xrange", _, from, to, _, n] => self.show(between(from, to).take(number(n))),
            ["xrevrange", _, to, from, _, n] => self.show(between(from, to).rev().take(number(n))),
            ["xread", _, n, _, _, after] => self.news(&self.after(id(after), n)),
            ["xgroup", "create", _, name, _] if self.groups.contains_key(name) => {
                "-BUSYGROUP".into()
            }
            ["xgroup", "create", _, name, last] => {
                self.groups.entry(name.into()).or_default().last = id(last);
                "+OK".into()
            }
            ["xgroup", "destroy", _, name] => format!(":{}", self.groups.remove(name).iter().len()),
            ["xack", _, name, ..] if !self.groups.contains_key(name) => ":0".into(),
            ["xgroup", _, _, name, ..] | [_, _, name, ..] => {
                let Some(mut group) = self.groups.remove(name) else { return "-NOGROUP".into() };
                let reply = self.in_group(&mut group, &words, now);
                self.groups.insert(name.into(), group);
                reply
            }
            _ => panic!("{line}"),
        }
    }

    fn in_group(&self, Group { last, pending }: &mut Group, words: &[&str], now: u64) -> String {
        match *words {
            ["xgroup", "setid", .., new] => {
                *last = id(new);
                "+OK".into()
            }
            ["xgroup", .., name] => keep(pending, |_, one| one.0 != name),
            ["xack", .., a, b] => keep(pending, |at, _| ![id(a), id(b)].contains(at)),
            ["xreadgroup", _, _, name, _, n, .., ">"] => {
                let new = self.after(*last, n);
                pending.extend(new.iter().map(|at| (*at, (name.into(), now, 1))));
                *last = new.last().copied().unwrap_or(*last);
                self.news(&new)
            }
            ["xreadgroup", _, _, name, _, n, .., after] => {
                let own = pending.iter_mut().filter(|(at, one)| **at > id(after) && one.0 == name);
                let own = own.take(number(n)).map(|(at, one)| {
                    if self.entries.contains_key(at) {
                        (one.1, one.2) = (now, one.2 + 1);
                    }
                    *at
                });
                format!("[[s {}]]", self.show(own))
            }
            ["xpending", _, _, from, to, n, ref name @ ..] => {
                let all = pending.iter().filter(|(at, _)| id(from) <= **at && **at <= id(to));
                let all = all.filter(|(_, one)| name.iter().all(|name| one.0 == *name));
                list(all.take(number(n)).map(|(at, (name, time, count))| {
                    format!("[{} {name} :{} :{count}]", text(at), now - time)
                }))
            }
            [_, _, _, name, idle, first, ref rest @ ..] => {
                let (all, most): (Vec<Id>, _) = match rest {
                    [_, n] => (pending.range(id(first)..).map(|(at, _)| *at).collect(), number(n)),
                    _ => (vec![id(first), id(rest[0])], 2),
                };
                let (mut taken, mut gone, mut seen) = (Vec::new(), Vec::new(), 0);
                while seen < all.len().min(10 * most) && taken.len() + gone.len() < most {
                    let at = all[seen];
                    seen += 1;
                    if !self.entries.contains_key(&at) {
                        gone.extend(pending.remove(&at).map(|_| text(&at)));
                    } else if let Some(one) = pending.get_mut(&at)
                        && now - one.1 >= number(idle) as u64
                    {
                        *one = (name.into(), now, one.2 + 1);
                        taken.push(at);
                    }
                }
                let (next, taken) = (text(all.get(seen).unwrap_or(&(0, 0))), self.show(taken));
                if rest.len() == 1 { taken } else { list([next, taken, list(gone)]) }
            }
            _ => panic!("{words:?}"),
        }
    }

    fn after(&self, id: Id, count: &str) -> Vec<Id> {
        self.entries.keys().copied().filter(|at| *at > id).take(number(count)).collect()
    }

    fn news(&self, ids: &[Id]) -> String {
        if ids.is_empty() {
            show(&Value::Null)
        } else {
            format!("[[s {}]]", self.show(ids.to_vec()))
        }
    }

    fn show(&self, ids: impl IntoIterator<Item = Id>) -> String {
        let body = |at| self.entries.get(&at).cloned().unwrap_or(show(&Value::Null));
        list(ids.into_iter().map(|at| list([text(&at), body(at)])))
    }
}
