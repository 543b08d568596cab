//! Distributes jobs over shards by their minutes.

use std::cmp::Reverse;
use std::str::FromStr;

/// Minutes of tests in a shard. The rest of its 30 minutes is for compiling.
pub const BUDGET: u32 = 25;

/// One of `count` shards.
#[derive(Clone, Copy, Debug)]
pub struct Shard {
    index: usize,
    count: usize,
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (number, count) = text.split_once('/')?;
            let index = number.parse::<usize>().ok()?.checked_sub(1)?;
            let count = count.parse().ok()?;
            (index < count).then_some(Self { index, count })
        };
        parse().ok_or("expected K/N with K from 1 to N, such as 3/16")
    }
}

impl Shard {
    /// The jobs of this shard, in their original order.
    pub fn select<T>(self, jobs: Vec<(u32, T)>) -> Vec<(u32, T)> {
        let (shards, _) = assign(&jobs, self.count);
        let assigned = jobs.into_iter().zip(shards);
        assigned
            .filter_map(|(job, shard)| (shard == self.index).then_some(job))
            .collect()
    }
}

/// The fewest shards with which each stays within the budget, or has only one job.
pub fn needed<T>(jobs: &[(u32, T)]) -> usize {
    let fits = |&count: &usize| assign(jobs, count).1 <= BUDGET;
    (1..jobs.len()).find(fits).unwrap_or(jobs.len())
}

/// Gives each job, longest first, to the emptiest shard. Returns each job's shard and the minutes
/// of the fullest shard, in which a job counts as at most the budget.
fn assign<T>(jobs: &[(u32, T)], count: usize) -> (Vec<usize>, u32) {
    let mut order: Vec<_> = (0..jobs.len()).collect();
    order.sort_by_key(|&job| Reverse(jobs[job].0));
    let mut loads = vec![0; count.min(jobs.len())];
    let mut shards = vec![0; jobs.len()];
    for job in order {
        let emptiest = (0..loads.len()).min_by_key(|&shard| loads[shard]);
        shards[job] = emptiest.unwrap_or_default();
        loads[shards[job]] += jobs[job].0.min(BUDGET);
    }
    (shards, loads.into_iter().max().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOBS: [(u32, char); 5] = [(5, 'a'), (10, 'b'), (15, 'c'), (20, 'd'), (20, 'e')];

    #[test]
    fn every_job_is_in_exactly_one_shard() {
        for count in 1..8 {
            let shards = (1..=count).map(|k| format!("{k}/{count}").parse::<Shard>().unwrap());
            let mut all: Vec<_> = shards
                .flat_map(|shard| shard.select(JOBS.to_vec()))
                .collect();
            all.sort_unstable();
            assert_eq!(all, JOBS, "{count} shards");
        }
    }

    #[test]
    fn the_number_of_shards_follows_from_the_budget() {
        assert_eq!(needed(&JOBS), 3);
        assert_eq!(needed(&[(BUDGET + 1, 'a'), (1, 'b'), (1, 'c')]), 2);
    }

    #[test]
    fn invalid_shards_are_rejected() {
        for text in ["", "1", "0/3", "4/3", "1/0", "-1/3", "a/b", "1/2/3"] {
            assert!(text.parse::<Shard>().is_err(), "{text}");
        }
    }
}
