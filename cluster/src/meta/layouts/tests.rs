use pharos_model::{LabelSet, TenantId};
use proptest::prelude::*;

use super::*;

const COUNT: u16 = 4;

fn decode(text: &str) -> Result<TenantLayouts, String> {
    serde_json::from_str::<TenantLayouts>(text).map_err(|error| error.to_string())?.opened(COUNT)
}

#[test]
fn the_changes_and_the_state_of_protocol_7_are_read() {
    let (state, changes) = include_str!("protocol-7.jsonl").split_once('\n').unwrap();
    let mut registry = TenantLayouts::default();
    changes.lines().for_each(|line| registry.change(serde_json::from_str(line).unwrap(), COUNT).unwrap());
    registry.remove("gone");
    assert_eq!(serde_json::to_string(&registry).unwrap(), state);
    assert_eq!(decode(state), Ok(registry));
    for invalid in ["[]", "[4]", "[2,0]", "[0]},{\"partitions\":[1]", "[0],\"from_ms\":1"] {
        assert!(decode(&state.replace("[0,2]", invalid)).is_err(), "{invalid}");
    }
}

#[test]
fn new_tenants_fill_the_partitions_evenly_up_to_the_limit() {
    let mut registry = TenantLayouts { epoch: 1, ..TenantLayouts::default() };
    (0..TENANTS_MAX).for_each(|at| registry.register(at.to_string(), 1, COUNT).unwrap());
    assert!(registry.loads.values().all(|load| *load == TENANT_LOAD * TENANTS_MAX as u64 / 4));
    assert!(registry.register("more".to_owned(), 1, COUNT).unwrap_err().contains("limit"));
    registry.remove("2");
    registry.register("more".to_owned(), 1, COUNT).unwrap();
    assert_eq!(registry.tenants["more"], LayoutRecord::on([2].into()));
}

/// A model of a cluster whose nodes act on old copies of the registry.
#[derive(Default)]
struct World {
    registry: TenantLayouts,
    views: [TenantLayouts; 2],
    backup: TenantLayouts,
    fences: [u64; COUNT as usize],
    /// The tenant, target and partition of each stored series.
    stored: BTreeSet<(String, u8, u16)>,
    census_epoch: u64,
    census_step: u16,
    found: BTreeMap<String, BTreeSet<u16>>,
}

fn home(view: &TenantLayouts, tenant: &str, target: u8) -> Option<u16> {
    let layout = match view.get(tenant, COUNT) {
        Registration::Off => Layout::all(COUNT),
        Registration::Registered(layout) => layout,
        Registration::AwaitsCensus | Registration::New => return None,
    };
    let labels = LabelSet::from_pairs([("instance", target.to_string().as_str()), ("job", "j")]);
    Some(layout.of_series(&TenantId::new(tenant).unwrap(), &labels).0)
}

impl World {
    fn apply(&mut self, changes: impl IntoIterator<Item = LayoutChange>) {
        changes.into_iter().for_each(|change| self.registry.change(change, COUNT).unwrap());
    }

    fn write(&mut self, node: usize, tenant: String, target: u8) {
        let Some(partition) = home(&self.views[node], &tenant, target) else { return };
        let epoch = self.fences[usize::from(partition)];
        if self.views[node].epoch >= epoch {
            self.stored.insert((tenant, target, partition));
        } else {
            self.apply([LayoutChange::Advance { epoch }]);
        }
    }

    fn continue_census(&mut self) {
        if self.census_step == 0 {
            if self.registry.census.is_none() {
                return;
            }
            (self.census_epoch, self.found) = (self.registry.epoch, BTreeMap::new());
        }
        let epoch = self.census_epoch;
        let step = self.census_step;
        self.census_step = (step + 1) % (COUNT + 2);
        if let Some(fence) = self.fences.get_mut(usize::from(step)) {
            *fence = epoch.max(*fence);
            for (tenant, ..) in self.stored.iter().filter(|(.., partition)| *partition == step) {
                self.found.entry(tenant.clone()).or_default().insert(step);
            }
        } else if step == COUNT {
            self.apply(LayoutChange::of_census(epoch, self.found.clone()));
            self.backup = self.registry.clone();
        } else {
            self.apply([LayoutChange::FinishCensus { epoch }]);
        }
    }

    /// Continues from the metadata of one node and the backup.
    fn recover(&mut self, node: usize) {
        (self.registry, self.census_step) = (self.views[node].clone(), 0);
        self.apply(LayoutChange::of_backup(self.backup.clone()));
        self.views.fill(self.registry.clone());
    }
}

proptest! {
    #[test]
    fn every_series_stays_where_its_layout_looks_for_it(
        steps in prop::collection::vec((0..40u8, 0..2usize, 0..4u8, 0..8u8), 0..300),
    ) {
        let mut world = World::default();
        for (action, node, tenant, number) in steps {
            let tenant = tenant.to_string();
            match action {
                0..12 => world.write(node, tenant, number),
                12..24 => world.continue_census(),
                24..30 => drop(world.registry.register(tenant, u16::from(number % 4), COUNT)),
                30..33 => world.views[node] = world.registry.clone(),
                33..36 => world.apply([LayoutChange::Advance { epoch: 1 }]),
                36 => world.census_step = 0,
                37 => world.backup = world.registry.clone(),
                38 => world.recover(node),
                _ => {
                    world.stored.retain(|(of, ..)| *of != tenant);
                    world.registry.remove(&tenant);
                }
            }
            for (tenant, target, partition) in &world.stored {
                if world.registry.get(tenant, COUNT) != Registration::AwaitsCensus {
                    prop_assert_eq!(home(&world.registry, tenant, *target), Some(*partition), "{:?}", world.registry);
                    prop_assert!(world.registry.allows_manifest(tenant, *partition, COUNT));
                }
            }
        }
    }
}

#[test]
fn a_backup_overrides_a_second_registration_although_the_first_attempt_is_interrupted() {
    let on = |partition| LayoutRecord::on([partition].into());
    let tenants = (0..=TENANTS_PER_CHANGE_MAX).map(|number| (number.to_string(), on(0))).collect();
    let backup = TenantLayouts { epoch: 1, tenants, ..TenantLayouts::default() };
    let mut registry = backup.clone();
    registry.tenants.insert("0".to_owned(), on(1));
    for applied in [1, usize::MAX] {
        let changes = LayoutChange::of_backup(backup.clone().overriding(registry.clone(), |_| false));
        changes.into_iter().take(applied).for_each(|change| registry.change(change, COUNT).unwrap());
    }
    assert_eq!(registry.tenants, backup.tenants);
}
