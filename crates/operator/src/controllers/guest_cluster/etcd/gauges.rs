//! Gauges for the alarms and database sizes of each guest's etcd. Only the leader probes guests.

use guestcluster_planner::model::observed::AlarmKind;
use guestcluster_runtime::metrics::Metrics;

use crate::controllers::guest_cluster::state::ClusterStates;

#[allow(clippy::cast_precision_loss, reason = "exact up to 8 PiB")]
pub(crate) fn register(metrics: &Metrics, states: ClusterStates) {
    metrics.collect(move |sink| {
        for (key, etcd) in &states.etcd() {
            let (namespace, name) = (("namespace", &*key.namespace), ("name", &*key.name));
            for kind in AlarmKind::ALL {
                let labels = [namespace, name, ("alarm", kind.as_str())];
                let help = "Whether a guest's etcd has this alarm (1 or 0)";
                sink.gauge("etcd_alarm", help, &labels, etcd.has_alarm(kind).into());
            }
            for member in &etcd.members {
                let Some(db) = member.database else { continue };
                let labels = [namespace, name, ("machine", &*member.name)];
                let help = "File size of an etcd member's database";
                sink.gauge("etcd_db_size_bytes", help, &labels, db.size as f64);
                let help = "Size of an etcd member's database without free pages";
                sink.gauge("etcd_db_in_use_bytes", help, &labels, db.in_use as f64);
                if let Some(quota) = db.quota {
                    let help = "Quota of an etcd member's database";
                    sink.gauge("etcd_db_quota_bytes", help, &labels, quota as f64);
                }
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::{Etcd, EtcdAlarm, EtcdMember, Probe};
    use guestcluster_runtime::store::NamespacedName;

    use super::*;
    use guestcluster_planner::model::observed::EtcdDatabase;

    #[test]
    fn exports_etcd_state_during_reconciles_until_deletion() {
        let (metrics, states) = (Metrics::new("t"), ClusterStates::default());
        register(&metrics, states.clone());
        let key = NamespacedName::new("n", "a");
        let mut state = states.take(&key);
        state.probes.etcd.record(Probe::Known(Etcd {
            members: vec![EtcdMember {
                name: "m".to_owned(),
                database: Some(EtcdDatabase {
                    size: 8,
                    in_use: 7,
                    quota: Some(9),
                }),
                ..EtcdMember::default()
            }],
            alarms: vec![EtcdAlarm {
                member: 1,
                kind: AlarmKind::NoSpace,
            }],
            ..Etcd::default()
        }));
        states.put(&key, state);
        states.take(&key);
        let text = metrics.encode().unwrap();
        for series in [
            r#"t_etcd_alarm{namespace="n",name="a",alarm="NOSPACE"} 1"#,
            r#"t_etcd_alarm{namespace="n",name="a",alarm="CORRUPT"} 0"#,
            r#"t_etcd_db_size_bytes{namespace="n",name="a",machine="m"} 8"#,
            r#"t_etcd_db_in_use_bytes{namespace="n",name="a",machine="m"} 7"#,
            r#"t_etcd_db_quota_bytes{namespace="n",name="a",machine="m"} 9"#,
        ] {
            assert!(text.contains(series), "{series} is missing from {text}");
        }
        states.forget(&key);
        assert!(!metrics.encode().unwrap().contains("etcd"));
    }
}
