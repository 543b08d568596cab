items! {
    guestcluster_placement { Cure Demand Domain EtcdDisk Fleet Machine Needs NewHost NoSuchHost
        Outcome Property Reach Refusal Replacement Requirements Rollout Shortfall Spread Test
        Together Toleration WhatIf fit reasons refusal rollout spread }
}

methods! {
    guestcluster_placement::WhatIf { why cure new with_effort without each_host each_zone }
}
