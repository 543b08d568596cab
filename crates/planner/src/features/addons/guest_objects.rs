//! The guest's API, as a sync of add-ons needs it. The operator and the simulator implement it.

use kube::core::Status;
use serde_json::Value;

use super::inventory::{Inventory, ObjectId};

/// Reads and writes objects of any kind in a guest, during one sync.
#[allow(async_fn_in_trait, reason = "no caller is generic over the client")]
pub trait GuestObjects {
    /// Why a request failed.
    type Error;

    /// Returns the guest's response, if it sent one.
    fn rejection(error: &Self::Error) -> Option<&Status>;
    /// Returns the message for status.
    fn explain(error: &Self::Error) -> String;
    /// Logs that an object was applied or pruned.
    fn log(_addon: &str, _id: &ObjectId, _verb: &str) {}
    /// Restarts the time limit.
    fn start_phase(&mut self) {}
    /// Returns the ID with its effective namespace, and the URL path. `None` if the kind is not served.
    async fn locate(
        &mut self,
        id: &ObjectId,
        version: &str,
    ) -> Result<Option<(ObjectId, String)>, Self::Error>;
    /// Returns the path of a recorded object, whose version may no longer be served.
    async fn relocate(
        &mut self,
        id: &ObjectId,
        version: &str,
    ) -> Result<Option<String>, Self::Error>;
    /// Reads an object.
    async fn get(&self, path: &str) -> Result<Option<Value>, Self::Error>;
    /// Returns only what pruning needs, so that an object of any size can be pruned.
    async fn get_metadata(&self, path: &str) -> Result<Option<Value>, Self::Error>;
    /// Reads one page of a list. Only the metadata of its items is needed.
    async fn list_metadata(&self, path: &str) -> Result<Option<Value>, Self::Error> {
        self.get(path).await
    }
    /// Applies an object server-side, and returns the result.
    async fn apply(&self, path: &str, body: &str) -> Result<Value, Self::Error>;
    /// Deletes an object unless it was replaced.
    async fn delete(&self, path: &str, live: &Value) -> Result<(), Self::Error>;
    /// A damaged inventory counts as empty, which prunes nothing.
    async fn read_inventory(&self) -> Result<Inventory, Self::Error>;
    /// Stores the inventory.
    async fn write_inventory(&self, inventory: &Inventory) -> Result<(), Self::Error>;
}
