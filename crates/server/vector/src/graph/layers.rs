//! The links of each node in each of its layers. A list of links starts with its length.

use super::rows::Rows;

#[derive(Debug)]
pub(super) struct Layers {
    m: usize,
    lowest: Rows<u32>,
    /// The lists of each node from layer 1 upwards. Most nodes have none.
    upper: Vec<Box<[u32]>>,
    upper_bytes: usize,
}

impl Layers {
    pub(super) fn new(m: usize) -> Layers {
        Layers { m, lowest: Rows::new(1 + 2 * m), upper: Vec::new(), upper_bytes: 0 }
    }

    pub(super) fn m(&self) -> usize {
        self.m
    }

    pub(super) fn max_links(&self, layer: usize) -> usize {
        if layer == 0 { 2 * self.m } else { self.m }
    }

    pub(super) fn grow_to(&mut self, node_bound: u32) {
        self.lowest.grow_to(node_bound);
        self.upper.resize_with(node_bound as usize, Box::default);
    }

    pub(super) fn footprint(&self) -> usize {
        self.lowest.footprint() + self.upper.capacity() * size_of::<Box<[u32]>>() + self.upper_bytes
    }

    /// Returns the highest layer of a node.
    pub(super) fn top(&self, node: u32) -> usize {
        self.upper[node as usize].len() / (1 + self.m)
    }

    /// Puts a node, without links, into the layers up to `top`.
    pub(super) fn reset(&mut self, node: u32, top: usize) {
        self.lowest.get_mut(node)[0] = 0;
        let upper = &mut self.upper[node as usize];
        self.upper_bytes -= size_of_val(&upper[..]);
        *upper = vec![0; top * (1 + self.m)].into();
        self.upper_bytes += size_of_val(&upper[..]);
    }

    /// Returns the memory of a node's links in layer 0, without reading it.
    pub(super) fn lowest_row(&self, node: u32) -> &[u32] {
        self.lowest.get(node)
    }

    #[inline]
    pub(super) fn links(&self, node: u32, layer: usize) -> &[u32] {
        let list = match layer {
            0 => self.lowest.get(node),
            _ => &self.upper[node as usize][(layer - 1) * (1 + self.m)..],
        };
        &list[1..=list[0] as usize]
    }

    pub(super) fn set_links(&mut self, node: u32, layer: usize, links: &[u32]) {
        let list = match layer {
            0 => self.lowest.get_mut(node),
            _ => &mut self.upper[node as usize][(layer - 1) * (1 + self.m)..layer * (1 + self.m)],
        };
        list[0] = links.len() as u32;
        list[1..=links.len()].copy_from_slice(links);
    }
}
