//! The integration tests, in one executable so that they are linked once and run side by side.

mod manual;
mod stored_objects;
