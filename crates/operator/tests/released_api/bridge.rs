items! {
    guestcluster_bridge::adopt { Adoption COPY_KEY Change Copy Finding Goal Guest Kind Member Next
        Object Plan Reason Secret Seen Standing Step Verdict Write adopt instances next standing }
    guestcluster_bridge::adopt::inventory { Member inventory }
    guestcluster_bridge::adopt::plan { Plan Step }
    guestcluster_bridge::adopt::seen { EtcdPod Guest GuestNode Kind Object Secret Seen }
    guestcluster_bridge::adopt::verdict { Finding Reason Verdict }
    guestcluster_bridge::capi { BOOTSTRAP CLUSTER_FINALIZER CLUSTER_NAME CONTROL_PLANE
        CONTROL_PLANE_MACHINE CORE DEPLOYMENT EXTRA_RESOURCE FAILURE_DOMAINS FOR_EACH_START
        INFRASTRUCTURE JOINED KEPT KNOWN_ADDRESS KUBECONFIG_KEY MACHINE_FINALIZER MACHINE_NAME
        MACHINE_NAMESPACE MANAGED_BY MOVED NEW_CONTRACT PAUSED ROLE SECRET_TYPE SERVICE_ADDRESS
        SERVICE_NODE_PORT TEMPLATE_KIND TERMINAL USER_DATA endpoint_service kubeconfig_secret
        provider_id user_data_secret }
    guestcluster_bridge::export { ApiVersion Export ExportError Fate Options Unmapped export }
    guestcluster_bridge::import { Import ImportError Unread import }
    guestcluster_bridge::serve { Action Dialect ExtraKind Guest Infra Machine Owner Plan REFUSED
        Refusal Seen Target UserData asks_extras asks_guest infra_secret is_progress placement plan
        service_namespace stands_apart word }
    guestcluster_bridge::serve::action { Action Owner Plan Target }
    guestcluster_bridge::serve::capacity { of_domain of_machine }
    guestcluster_bridge::serve::condition { Conditions Fault Severity Verdict find is_true }
    guestcluster_bridge::serve::seen { Dialect Guest Infra Machine Refusal Seen UserData
        infra_secret }
    guestcluster_bridge::serve::user_data { Error scrubbed with_user }
    guestcluster_bridge::serve::virtual_machine { ANTI_AFFINITY GUARANTEED PREFERRED RESOURCE_POLICY
        render role_selector }
}

methods! {
    guestcluster_bridge::adopt::Change { object next spares is_done }
    guestcluster_bridge::adopt::Copy { secret seen unpack }
    guestcluster_bridge::adopt::Guest { read }
    guestcluster_bridge::adopt::Standing { is_judged }
    guestcluster_bridge::adopt::inventory::Member { is_control_plane }
    guestcluster_bridge::adopt::plan::Step { is_pending }
    guestcluster_bridge::adopt::seen::Kind { ALL group_version as_str }
    guestcluster_bridge::adopt::seen::Seen { kept all named cluster own referred control_plane
        infrastructure endpoint_service is_labelled secret document }
    guestcluster_bridge::adopt::verdict::Reason { blocks }
    guestcluster_bridge::adopt::verdict::Verdict { is_accepted refusals }
    guestcluster_bridge::export::ApiVersion { as_str }
    guestcluster_bridge::serve::ExtraKind { ALL }
    guestcluster_bridge::serve::action::Action { machine kind }
    guestcluster_bridge::serve::action::Plan { next_look }
    guestcluster_bridge::serve::condition::Conditions { new say note finish }
    guestcluster_bridge::serve::condition::Verdict { holds }
    guestcluster_bridge::serve::seen::Infra { namespace }
    guestcluster_bridge::serve::seen::Machine { name is_control_plane vm_namespace role
        failure_domain is_deleting }
    guestcluster_bridge::serve::seen::Seen { is_paused }
}
