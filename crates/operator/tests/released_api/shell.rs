items! {
    guestcluster_shell { Class Classify NamespacedName }
    guestcluster_shell::apply { Created Deleted Result StatusWrite TIMES Target Writer
        equal_ignoring }
    guestcluster_shell::backoff { BASE BUG Backoff CAP Jitter delay }
    guestcluster_shell::clock { Instant monotonic now }
    guestcluster_shell::error { Class Classify Error is_absent }
    guestcluster_shell::events { Events Note Severity TIMEOUT }
    guestcluster_shell::freshness { Behind EXPIRY Ledger Version }
    guestcluster_shell::health { Health Pulse Report }
    guestcluster_shell::kubeconfig { config }
    guestcluster_shell::lease { Candidate Elector Leadership LeaseApi LeaseError Move NamedLease
        Seen Timing next until_leading }
    guestcluster_shell::metrics { ActionOutcome Metrics ReconcileMetrics Sink }
    guestcluster_shell::queue { Limits Loop Queue Requeue }
    guestcluster_shell::server { Server }
    guestcluster_shell::shutdown { Cause Shutdown Stop channel }
    guestcluster_shell::store { Feed NamespacedName Readiness Store Unreadable Watch slim_meta }
    guestcluster_shell::telemetry { Format TelemetryError init }
}

methods! {
    guestcluster_shell::apply::Writer { new timeout }
    guestcluster_shell::backoff::Jitter { from_seed next }
    guestcluster_shell::error::Class { ALL as_str of of_status }
    guestcluster_shell::error::Error { is_not_found }
    guestcluster_shell::events::Events { new }
    guestcluster_shell::freshness::Behind { expired }
    guestcluster_shell::freshness::Ledger { new behind settle forget }
    guestcluster_shell::freshness::Version { new is_at_least }
    guestcluster_shell::health::Health { new pulse live ready }
    guestcluster_shell::health::Pulse { beat }
    guestcluster_shell::health::Report { is_ok }
    guestcluster_shell::lease::Leadership { remaining allows }
    guestcluster_shell::lease::NamedLease { new }
    guestcluster_shell::lease::Seen { update is_held_by holder }
    guestcluster_shell::metrics::Metrics { CONTENT_TYPE new reconcile encode }
    guestcluster_shell::metrics::ReconcileMetrics { reconciled planned acted held }
    guestcluster_shell::metrics::Sink { gauge }
    guestcluster_shell::server::Server { serve }
    guestcluster_shell::shutdown::Cause { code }
    guestcluster_shell::shutdown::Shutdown { cause requested }
    guestcluster_shell::shutdown::Stop { request on_signals }
    guestcluster_shell::store::NamespacedName { new }
}

fn _generic_methods(
    writer: &guestcluster_shell::apply::Writer,
    runner: guestcluster_shell::queue::Loop<String>,
    pulse: guestcluster_shell::health::Pulse,
) {
    drop(writer.within(String::new(), async { Ok(()) }));
    drop(runner.pulse(pulse));
}
