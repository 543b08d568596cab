//! The planner's integration tests, in one executable so that they are linked once and run side by side.

mod adopted;
mod combined_operations;
mod compat;
mod desired;
mod edit_histories;
mod invariants;
mod lasting_faults;
mod maintenance;
mod model;
mod node_labels;
mod pairs;
mod phases;
mod regressions;
mod render;
mod schema;
mod situations;
mod topologies;
mod years;
