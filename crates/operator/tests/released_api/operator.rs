items! {
    guestcluster_operator { Error }
    guestcluster_operator::args { Args LogFormat }
    guestcluster_operator::capi { Body Bridged Parts serve }
    guestcluster_operator::doors { Door Doors impatient }
    guestcluster_operator::error { Error }
    guestcluster_operator::etcd { CLIENT_PORT EtcdClient MemberDoor }
    guestcluster_operator::forecast { Forecast }
    guestcluster_operator::gauges { register }
    guestcluster_operator::guest_api { Drains EVICTION_RETRY GuestApi Way }
    guestcluster_operator::guest_cluster { Context }
    guestcluster_operator::host_maintenance { Asked Context }
    guestcluster_operator::host_pod { HOLDS HostPod slim_pod }
    guestcluster_operator::keys { KeyPool }
    guestcluster_operator::leader { Leader }
    guestcluster_operator::memory { Asked Console Memories Memory Probes Refusal TOLERATED }
    guestcluster_operator::pointer { annotation entry label }
    guestcluster_operator::run { run }
    guestcluster_operator::secret_body { SecretBody secret_body }
    guestcluster_operator::secrets { SecretReader }
    guestcluster_operator::stores { BEHIND Stores cluster_of first is_behind of_cluster policies_of
        slim slim_volume unread }
    guestcluster_operator::views { ServiceRange ServiceRangeSpec SlimEndpoint SlimEndpointConditions
        SlimSlice }
    guestcluster_operator::wiring { Gate Installed Queues Wiring filled }
}

methods! {
    guestcluster_operator::memory::Asked<()> { take_in wavers }
    guestcluster_operator::capi::Bridged { new is_awaited is_known on body wake }
    guestcluster_operator::doors::Doors { new open certificate forget }
    guestcluster_operator::error::Error { after explain }
    guestcluster_operator::etcd::EtcdClient { observe remove move_leader }
    guestcluster_operator::forecast::Forecast { stir without last_without short view run }
    guestcluster_operator::guest_api::GuestApi { write_configuration upgrade_addons set_drain evict
        delete_node move_endpoint observe drains set_provider_id has_finished_init create_token
        extend_token delete_token label_node apply }
    guestcluster_operator::guest_cluster::Context { reconcile }
    guestcluster_operator::host_maintenance::Context { reconcile }
    guestcluster_operator::keys::KeyPool { new take }
    guestcluster_operator::leader::Leader { allows elected }
    guestcluster_operator::memory::Memories { take put forget invalidate take_stale set_settled
        is_settled }
    guestcluster_operator::memory::Memory { refused taken }
    guestcluster_operator::memory::Probes { wavers }
    guestcluster_operator::secrets::SecretReader { new read }
    guestcluster_operator::stores::Stores { ledger maintenance_ledger unreadable }
    guestcluster_operator::wiring::Installed { ask }
    guestcluster_operator::wiring::Wiring { new }
}

// It has no default, so a caller names every field.
const _: fn(guestcluster_operator::capi::Parts) = |config| {
    let guestcluster_operator::capi::Parts {
        client: _,
        priority_classes: _,
        hosts: _,
        maintenances: _,
        bridged: _,
        forecast: _,
        secrets: _,
        writers: _,
        leader: _,
    } = config;
};

// One private field would forbid this syntax.
const _: fn() -> guestcluster_operator::memory::Memory = || guestcluster_operator::memory::Memory {
    rewrite: None,
    ..Default::default()
};
