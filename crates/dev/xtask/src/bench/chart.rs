//! A bar chart of benchmark ratios, as SVG.

use super::deployed::Row;

/// Lengths in pixels: the column of names, a ratio of 1, and one row.
const NAMES: f64 = 300.0;
const UNIT: f64 = 320.0;
const LINE: usize = 22;
const TOP: usize = 40;

/// One bar for each row, with a line where Holdfast equals the better peer.
pub(crate) fn svg(rows: &[Row]) -> String {
    let longest = rows.iter().map(Row::ratio).fold(1.0, f64::max);
    let (width, bottom) = (NAMES + longest * UNIT + 60.0, TOP + rows.len() * LINE);
    let (height, equal) = (bottom + 10, NAMES + UNIT);
    let bars: String = rows.iter().enumerate().map(bar).collect();
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width:.0}' height='{height}' \
         font-family='sans-serif' font-size='13'>\n\
         <rect width='100%' height='100%' fill='white'/>\n\
         <text x='10' y='22' font-weight='bold'>Holdfast divided by the better of Valkey and \
         Redis (lower is better)</text>\n\
         <path d='M{equal} {TOP}V{bottom}' stroke='#888' stroke-dasharray='4'/>\n\
         <text x='{equal}' y='34' text-anchor='middle' fill='#555'>1.0</text>\n{bars}</svg>\n"
    )
}

fn bar((index, row): (usize, &Row)) -> String {
    let (name, ratio, top) = (&row.name, row.ratio(), TOP + index * LINE + 3);
    let (length, baseline) = (ratio * UNIT, top + 12);
    let color = if ratio > 1.0 { "#c2410c" } else { "#2563eb" };
    format!(
        "<text x='{}' y='{baseline}' text-anchor='end'>{name}</text>\
         <rect x='{NAMES}' y='{top}' width='{length:.0}' height='16' fill='{color}'/>\
         <text x='{:.0}' y='{baseline}'>{ratio:.2}</text>\n",
        NAMES - 8.0,
        NAMES + length + 6.0,
    )
}
