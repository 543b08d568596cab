//! The machine host's helper binary; see [`guestcluster_infra::machine::helper`].

use std::process::ExitCode;

fn main() -> ExitCode {
    guestcluster_infra::machine::helper::main()
}
