//! PURE: HTML and SVG that the report and the web view share.

pub mod code_spans;
pub mod timeline_svg;
