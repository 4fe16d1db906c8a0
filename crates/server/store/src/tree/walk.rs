//! Bidirectional iteration over a tree's chunks.

use super::node::{Child, Node, child_of_rank};
use super::{Chunk, MAX_HEIGHT};

/// A cursor between chunks. It iterates forward, and [`Walk::back`] moves backward. It stores its
/// path from the root without allocating.
pub struct Walk<'t, C: Chunk> {
    root: Option<&'t Child<C>>,
    /// The inner nodes from the root down, each with the index of the child at hand.
    path: [(&'t [Child<C>], usize); MAX_HEIGHT],
    height: usize,
    /// Where the walk stands if not before the chunk at the end of `path`.
    at: At,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum At {
    /// Before the chunk that `path` leads to.
    Before,
    /// After all chunks: `path` leads to the last one.
    End,
}

impl<C: Chunk> Clone for Walk<'_, C> {
    fn clone(&self) -> Self {
        Walk { root: self.root, path: self.path, height: self.height, at: self.at }
    }
}

/// A walk over no chunks.
impl<C: Chunk> Default for Walk<'_, C> {
    fn default() -> Self {
        Walk::new(None, 0).0
    }
}

impl<'t, C: Chunk> Walk<'t, C> {
    /// Returns a cursor at the chunk that holds `rank` (or at the end) and the index within it.
    pub(super) fn new(root: Option<&'t Child<C>>, rank: usize) -> (Self, usize) {
        let mut left = rank;
        let walk = Walk::down(root, |children| child_of_rank(children, &mut left));
        let beyond = root.is_none_or(|root| rank >= root.count);
        if beyond { (Walk { at: At::End, ..walk }, 0) } else { (walk, left) }
    }

    /// Returns a cursor at the chunk selected by `choose`.
    #[inline]
    pub(super) fn down(
        root: Option<&'t Child<C>>,
        choose: impl FnMut(&[Child<C>]) -> usize,
    ) -> Self {
        let mut walk = Walk { root, path: [(&[], 0); MAX_HEIGHT], height: 0, at: At::Before };
        if let Some(root) = root {
            walk.go_down(root, choose);
        }
        walk
    }

    fn go_down(&mut self, from: &'t Child<C>, mut choose: impl FnMut(&[Child<C>]) -> usize) {
        let mut node = &*from.node;
        while let Node::Inner(children) = node {
            let Some(step) = self.path.get_mut(self.height) else { return };
            let index = choose(children);
            *step = (children, index);
            self.height += 1;
            node = &*children[index].node;
        }
    }

    /// The chunk that `path` leads to.
    fn chunk(&self) -> Option<&'t C> {
        let child = match self.height.checked_sub(1) {
            Some(last) => {
                let (children, index) = self.path[last];
                &children[index]
            }
            None => self.root?,
        };
        match &*child.node {
            Node::Leaf(chunk) => Some(chunk),
            Node::Inner(_) => None,
        }
    }

    /// Makes `path` lead to the next chunk; whether there is one.
    fn step(&mut self, forward: bool) -> bool {
        let more = |(children, index): (&[Child<C>], usize)| {
            if forward { index + 1 < children.len() } else { index > 0 }
        };
        let turn = self.path[..self.height].iter().rposition(|step| more(*step));
        let Some(level) = turn else { return false };
        let (children, index) = &mut self.path[level];
        *index = if forward { *index + 1 } else { *index - 1 };
        let from = &children[*index];
        self.height = level + 1;
        self.go_down(from, |children| if forward { 0 } else { children.len() - 1 });
        true
    }

    /// Moves back one chunk and returns it.
    pub fn back(&mut self) -> Option<&'t C> {
        if self.at == At::End {
            self.at = At::Before;
        } else if !self.step(false) {
            return None;
        }
        self.chunk()
    }
}

impl<'t, C: Chunk> Iterator for Walk<'t, C> {
    type Item = &'t C;

    fn next(&mut self) -> Option<&'t C> {
        if self.at == At::End {
            return None;
        }
        let chunk = self.chunk();
        if !self.step(true) {
            self.at = At::End;
        }
        chunk
    }
}
