//! Replaces the crate of the same name, with which ratatui hides eight unstable items from its users.
//! The original compiles five packages to read the attribute's arguments: four seconds of every build.
//! This one leaves the items public. Remove this patch once ratatui does without the original.

use proc_macro::TokenStream;

#[proc_macro_attribute]
pub fn unstable(_arguments: TokenStream, item: TokenStream) -> TokenStream {
    item
}
