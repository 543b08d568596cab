//! Errors of other components in the provider's conditions.

use guestcluster_bridge::serve::Schema;

use super::world::World;

#[test]
fn rejected_guest_write_is_reported_until_it_succeeds() {
    for schema in [Schema::V1Beta1, Schema::V1Beta2] {
        let mut world = World::settled(schema, 1, 1);
        world.observed.rejections = [("SetDrain c-w-1".to_owned(), "denied".to_owned())].into();
        world.evict("c-w-1");
        assert!((0..3).any(|_| super::kinds(&world.step()) == ["SetDrain"]));
        assert_eq!(world.message("c-w-1", "WritesAccepted"), "denied");
        world.step();
        assert_eq!(world.reason("c-w-1", "WritesAccepted"), "");
    }
}
