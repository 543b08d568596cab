//! A fake API server, with fakes of the garbage collector, Cluster API, CAPK and the operator.

use guestcluster_cluster_api::adopt::observed::{Backup, Kind, Object, Observed, Secret};
use guestcluster_cluster_api::adopt::plan::{Goal, Step};
use guestcluster_cluster_api::adopt::{Next, Write, next};
use guestcluster_planner::model::observed::Probe;
use serde_json::{Value, json};

const USER_DATA: &str =
    "#cloud-config\nwrite_files:\n- path: /etc/kubernetes/pki/ca.key\n  content: secret\n";
const MACHINE: &str = "Machine";

/// The fake infrastructure cluster.
#[derive(Clone)]
pub struct Server {
    pub observed: Observed,
    created: u32,
    /// Requests that changed something.
    pub writes: usize,
}

impl Server {
    pub fn new(observed: Observed) -> Self {
        Self {
            observed,
            created: 0,
            writes: 0,
        }
    }

    /// Applies steps like the CLI, stopping after `writes` writes. Returns the completed steps.
    pub fn run(&mut self, goal: Goal, writes: usize) -> Result<Vec<String>, String> {
        let end = self.writes + writes;
        let mut done = Vec::new();
        while let Some(step) = next(&self.observed, goal)? {
            if !self.apply_step(&step, end)? {
                return Ok(done);
            }
            done.push(step.title);
            assert!(done.len() < 40, "does not converge: {done:?}");
        }
        Ok(done)
    }

    fn apply_step(&mut self, step: &Step, end: usize) -> Result<bool, String> {
        for change in &step.changes {
            let object = change.object();
            if change.is_done(self.observed.document(object).as_ref()) {
                continue;
            }
            for attempt in 0.. {
                assert!(attempt < 9, "{change} is never done");
                let live = self.get(object);
                let write = match change.next(live.as_ref())? {
                    Next::Done => break,
                    Next::Wait(reason) => return Err(reason),
                    Next::Write(write) => write,
                };
                if self.writes == end {
                    return Ok(false);
                }
                self.write(object, write);
                self.writes += 1;
                self.run_controllers();
            }
        }
        Ok(true)
    }

    fn get(&self, object: &Object) -> Option<Value> {
        let mut live = self.observed.document(object)?;
        if object.kind == Kind::Secret && object.name.ends_with("-userdata") {
            live["data"]["userdata"] = json!(k8s_openapi::ByteString(USER_DATA.into()));
        }
        Some(live)
    }

    fn write(&mut self, object: &Object, write: Write) {
        match write {
            Write::Create(mut body) => {
                self.created += 1;
                body["metadata"]["uid"] = json!(format!("made-{}", self.created));
                body["metadata"]["generation"] = json!(1);
                assert!(
                    body["status"].is_null(),
                    "{object} was created with a status"
                );
                self.put(object, Some(body));
            }
            Write::Patch { body, .. } => {
                let mut live = self.observed.document(object).unwrap();
                let uid = &body["metadata"]["uid"];
                assert!(uid.is_null() || *uid == live["metadata"]["uid"]);
                json_patch::merge(&mut live, &body);
                let is_gone =
                    !live["metadata"]["deletionTimestamp"].is_null() && has_no_finalizers(&live);
                self.put(object, (!is_gone).then_some(live));
            }
            Write::Delete { uid, orphans } => {
                let mut live = self.observed.document(object).unwrap();
                if object.kind != Kind::Secret {
                    assert_eq!(live["metadata"]["uid"], *uid);
                }
                // The chart's policy refuses this otherwise.
                if object.kind == Kind::GuestCluster {
                    assert_eq!(live["spec"]["deletion"]["protected"], false);
                }
                if orphans {
                    self.orphan(&uid);
                }
                live["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
                let is_gone = has_no_finalizers(&live);
                self.put(object, (!is_gone).then_some(live));
            }
        }
    }

    fn put(&mut self, object: &Object, body: Option<Value>) {
        if object.kind == Kind::Namespace {
            let labels = &body.unwrap()["metadata"]["labels"];
            let labels = serde_json::from_value(labels.clone()).unwrap();
            self.observed.namespace_labels = Probe::Known(labels);
            return;
        }
        if object.kind == Kind::Secret {
            if *object == Backup::secret(&self.observed.name) {
                let packed = body.as_ref().map(|body| &body["data"]["copy.json.gz"]);
                if let Some(packed) = packed.filter(|packed| packed.is_string()) {
                    let packed: k8s_openapi::ByteString =
                        serde_json::from_value(packed.clone()).unwrap();
                    self.observed.backup = Probe::Known(Some(Backup::unpack(&packed.0).unwrap()));
                } else if body.is_none() {
                    self.observed.backup = Probe::Known(None);
                }
            }
            let secrets = known(&mut self.observed.secrets);
            secrets.retain(|item| item.metadata.name.as_ref() != Some(&object.name));
            secrets.extend(body.map(|body| serde_json::from_value::<Secret>(body).unwrap()));
            secrets.sort_by_key(|item| item.metadata.name.clone());
            return;
        }
        let objects = known(self.observed.objects.get_mut(&object.kind).unwrap());
        let index = objects
            .iter()
            .position(|item| item["metadata"]["name"] == *object.name);
        match (index, body) {
            (Some(index), Some(body)) => objects[index] = body,
            (Some(index), None) => drop(objects.remove(index)),
            (None, Some(body)) => objects.push(body),
            (None, None) => {}
        }
    }

    /// Removes the owner from all its dependents.
    fn orphan(&mut self, uid: &str) {
        for object in self.all() {
            let mut live = self.observed.document(&object).unwrap();
            if let Some(owners) = live["metadata"]["ownerReferences"].as_array_mut() {
                owners.retain(|owner| owner["uid"] != *uid);
                if owners.is_empty() {
                    live["metadata"]
                        .as_object_mut()
                        .unwrap()
                        .remove("ownerReferences");
                }
                self.put(&object, Some(live));
            }
        }
    }

    fn all(&self) -> Vec<Object> {
        let objects = self.observed.objects.iter().flat_map(|(kind, objects)| {
            let objects = objects.known().unwrap().iter();
            objects.map(|item| Object::new(*kind, item["metadata"]["name"].as_str().unwrap()))
        });
        let secrets = self.observed.secrets.known().unwrap().iter();
        let secrets =
            secrets.map(|item| Object::new(Kind::Secret, item.metadata.name.clone().unwrap()));
        objects.chain(secrets).collect()
    }

    fn run_controllers(&mut self) {
        self.assert_nothing_collected();
        self.acknowledge_pauses();
        self.assert_capk_deletes_no_vm();
        self.run_operator();
    }

    fn assert_nothing_collected(&mut self) {
        let uids: Vec<Value> = self
            .all()
            .iter()
            .map(|item| self.observed.document(item).unwrap()["metadata"]["uid"].clone())
            .collect();
        for object in self.all() {
            let live = self.observed.document(&object).unwrap();
            let Some(owners) = live["metadata"]["ownerReferences"].as_array() else {
                continue;
            };
            let is_owned = owners.iter().any(|owner| uids.contains(&owner["uid"]));
            assert!(
                is_owned || owners.is_empty(),
                "{object} is collected: {owners:?}"
            );
        }
    }

    fn acknowledge_pauses(&mut self) {
        let cluster = self.observed.cluster();
        let is_paused = cluster.is_some_and(|cluster| cluster["spec"]["paused"] == true);
        for kind in [
            Kind::Cluster,
            Kind::KubeadmControlPlane,
            Kind::MachineDeployment,
            Kind::Machine,
        ] {
            for object in known(self.observed.objects.get_mut(&kind).unwrap()) {
                let mut conditions = object["status"]["conditions"].as_array().cloned();
                let conditions = conditions.get_or_insert_default();
                conditions.retain(|item| item["type"] != "Paused");
                if is_paused {
                    conditions.push(json!({ "type": "Paused", "status": "True" }));
                }
                if conditions.is_empty() {
                    object["status"]
                        .as_object_mut()
                        .map(|all| all.remove("conditions"));
                } else {
                    object["status"]["conditions"] = json!(conditions);
                }
            }
        }
    }

    /// CAPK reconciles on every Machine change and every minute, even when paused.
    fn assert_capk_deletes_no_vm(&self) {
        for machine in self.observed.all(Kind::KubevirtMachine) {
            let meta = &machine["metadata"];
            let owners = meta["ownerReferences"].as_array();
            let is_owned = owners.is_some_and(|all| all.iter().any(|item| item["kind"] == MACHINE));
            let deletes = !meta["deletionTimestamp"].is_null() && is_owned;
            assert!(!deletes, "CAPK deletes the VM {}", meta["name"]);
        }
    }

    fn import_image(&mut self) {
        let image = Object::new(Kind::DataVolume, "guest-image-1");
        let body = json!({
            "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
            "metadata": {
                "name": image.name, "uid": "image-1", "labels": { "guestcluster.dev/disk": "golden" },
            },
        });
        self.put(&image, Some(body));
    }

    fn run_operator(&mut self) {
        let vmis = self.observed.all(Kind::VirtualMachineInstance).iter();
        let marked =
            vmis.filter(|item| item["metadata"]["labels"]["guestcluster.dev/machine"].is_string());
        let machines: Vec<_> = marked
            .map(|item| json!({ "name": item["metadata"]["name"], "phase": "Ready" }))
            .collect();
        let guest_cluster = self.observed.all(Kind::GuestCluster).iter();
        if guest_cluster
            .clone()
            .any(|guest_cluster| guest_cluster["spec"]["paused"] != true)
        {
            self.import_image();
        }
        for guest_cluster in known(self.observed.objects.get_mut(&Kind::GuestCluster).unwrap()) {
            if guest_cluster["spec"]["paused"] != true {
                guest_cluster["metadata"]["finalizers"] = json!(["guestcluster.dev/cleanup"]);
            }
            let paused = if guest_cluster["spec"]["paused"] == true {
                "True"
            } else {
                "False"
            };
            guest_cluster["status"] = json!({
                "observedGeneration": guest_cluster["metadata"]["generation"],
                "workers": [{ "name": "w", "machines": machines }],
                "conditions": [
                    { "type": "EtcdHealthy", "status": "True" }, { "type": "Paused", "status": paused },
                ],
            });
        }
    }
}

fn known<T>(probe: &mut Probe<T>) -> &mut T {
    match probe {
        Probe::Known(known) => known,
        _ => panic!("probe has no value"),
    }
}

fn has_no_finalizers(object: &Value) -> bool {
    let finalizers = object["metadata"]["finalizers"].as_array();
    finalizers.is_none_or(Vec::is_empty)
}
