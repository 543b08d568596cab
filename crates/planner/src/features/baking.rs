//! Chooses a guest's baked images, and reports on them. `fleet::baking` makes them.

pub(crate) mod choice;
pub(crate) mod condition;
