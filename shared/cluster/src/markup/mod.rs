//! The HTML and SVG that the console's report and the agent's web UI share, so that both show the same thing in
//! the same way.

pub mod code_spans;
pub mod timeline_svg;
