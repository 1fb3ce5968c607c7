//! The figures that only Linux has: the quota of the process's cgroup, and its threads' time in the run queue.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::CpuReading;

/// Bounds the files that one reading opens.
const MAX_THREADS: usize = 512;

pub(super) fn refine(mut reading: CpuReading) -> CpuReading {
    add_run_queue_time(&mut reading);
    reading.children = super::children::read();

    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let Some(quota) = quota(&groups, Path::new("/sys/fs/cgroup")) else { return reading };
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    with_quota(reading, quota, affinity(&status))
}

/// Applies a quota, unless the process may run on fewer cores anyway. The reading has the lower of the two, but the standard
/// library has rounded the quota down.
fn with_quota(reading: CpuReading, quota: f64, affinity: Option<u32>) -> CpuReading {
    let is_lower = quota < reading.cores + 1.0 && affinity.is_none_or(|cores| quota <= f64::from(cores));
    if is_lower { CpuReading { cores: quota, has_quota: true, ..reading } } else { reading }
}

/// The number of cores on which the process may run, given `/proc/self/status`.
fn affinity(status: &str) -> Option<u32> {
    let mask = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
    Some(mask.chars().filter_map(|digit| digit.to_digit(16)).map(u32::count_ones).sum())
}

fn add_run_queue_time(reading: &mut CpuReading) {
    let Ok(threads) = fs::read_dir("/proc/self/task") else { return };
    for thread in threads.flatten().take(MAX_THREADS) {
        let statistics = fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
        let field = |index| statistics.split_whitespace().nth(index).and_then(|field| field.parse().ok()).unwrap_or(0);
        reading.waited += Duration::from_nanos(field(1));
        reading.turns += field(2);
    }
}

/// The lowest quota, in cores, of the cgroups in `groups` and their parents. A container sees its own cgroup at the root,
/// even if `groups` has the host's path.
fn quota(groups: &str, root: &Path) -> Option<f64> {
    let mut quotas = Vec::new();
    for line in groups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let Some(controllers) = fields.next() else { continue };
        let Some(path) = fields.next() else { continue };
        for group in Path::new(path.trim_start_matches('/')).ancestors() {
            if controllers.is_empty() {
                quotas.extend(quota_v2(&root.join(group)));
            } else if controllers.split(',').any(|name| name == "cpu") {
                quotas.extend(quota_v1(&root.join("cpu").join(group)));
            }
        }
    }
    quotas.into_iter().reduce(f64::min)
}

fn quota_v2(group: &Path) -> Option<f64> {
    let limit = fs::read_to_string(group.join("cpu.max")).ok()?;
    let (time, period) = limit.split_once(' ')?;
    cores(time, period)
}

fn quota_v1(group: &Path) -> Option<f64> {
    let time = fs::read_to_string(group.join("cpu.cfs_quota_us")).ok()?;
    let period = fs::read_to_string(group.join("cpu.cfs_period_us")).ok()?;
    cores(&time, &period)
}

/// Without a quota, `time` is `max` or `-1`.
fn cores(time: &str, period: &str) -> Option<f64> {
    let time: u64 = time.trim().parse().ok()?;
    let period: u64 = period.trim().parse().ok()?;
    (period > 0).then(|| time as f64 / period as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota_with(groups: &str, files: &[(&str, &str)]) -> Option<f64> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        quota(groups, root.path())
    }

    #[test]
    fn the_lowest_quota_of_a_cgroup_and_its_parents_applies() {
        let files = [("pod/cpu.max", "50000 100000\n"), ("pod/app/cpu.max", "150000 100000\n")];
        assert_eq!(quota_with("0::/pod/app\n", &files), Some(0.5));
        assert_eq!(quota_with("0::/\n", &[("cpu.max", "max 100000\n")]), None);
    }

    #[test]
    fn the_lower_of_the_quota_and_the_affinity_applies() {
        let limit = |quota: f64, mask: &str| {
            let cores = affinity(&format!("Name:\tservice\nCpus_allowed:\t{mask}\nCpus_allowed_list:\t0\n"));
            let rounded = quota.floor().clamp(1.0, cores.unwrap().into());
            let reading = CpuReading { cores: rounded, ..CpuReading::default() };
            let reading = with_quota(reading, quota, cores);
            (reading.cores, reading.has_quota)
        };
        assert_eq!(limit(1.5, "4"), (1.0, false));
        assert_eq!(limit(1.5, "00000001,00000080"), (1.5, true));
        assert_eq!(limit(0.5, "1"), (0.5, true));
        assert_eq!(limit(8.0, "f"), (4.0, false));
    }

    #[test]
    fn a_container_finds_its_quota_at_the_root_of_version_1() {
        let groups = "5:cpuset:/other\n4:cpu,cpuacct:/docker/1f\n0::/\n";
        let period = ("cpu/cpu.cfs_period_us", "100000\n");
        assert_eq!(quota_with(groups, &[("cpu/cpu.cfs_quota_us", "250000\n"), period]), Some(2.5));
        assert_eq!(quota_with(groups, &[("cpu/cpu.cfs_quota_us", "-1\n"), period]), None);
    }
}
