//! The memory limit of this process from a container runtime or systemd: the smallest limit of its
//! control group and the groups above it (cgroups(7)).
//!
//! ```text
//! /proc/self/cgroup     4:memory:/kubepods/pod1/c1        version 1, one hierarchy a controller
//!                       0::/kubepods/pod1/c1              version 2
//! /proc/self/mountinfo  ... /kubepods/pod1/c1 /sys/fs/cgroup/memory ... - cgroup cgroup rw,memory
//!                           what is mounted    where
//! ```

use std::path::{Path, PathBuf};

/// Files with a limit in bytes.
const FILES_V1: &[&str] = &["memory.limit_in_bytes"];
const FILES_V2: &[&str] = &["memory.max", "memory.high"];

/// A limit and the file that contains it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CgroupLimit {
    pub(crate) bytes: u64,
    pub(crate) file: PathBuf,
}

/// A control group of this process, and the mounted top of its hierarchy.
#[derive(Debug, PartialEq, Eq)]
struct Group {
    top: PathBuf,
    directory: PathBuf,
    files: &'static [&'static str],
}

/// Returns the smallest limit. `read` returns the contents of a file, or `None` if it does not
/// exist.
pub(crate) fn limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<CgroupLimit> {
    let own = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let groups = mounts.lines().filter_map(|mount| group(mount, &own));
    let limits = groups.flat_map(|group| {
        let levels = group.directory.ancestors().map(Path::to_owned);
        let below_top = levels.take_while(|level| level.starts_with(&group.top));
        let files =
            below_top.flat_map(|level| group.files.iter().map(move |file| level.join(file)));
        files
            .filter_map(|file| {
                let bytes = read(&file)?.trim().parse().ok()?;
                Some(CgroupLimit { bytes, file })
            })
            .collect::<Vec<_>>()
    });
    limits.min_by_key(|limit| limit.bytes)
}

/// Returns the group of this process in the hierarchy that a line of mountinfo describes, if the
/// memory controller belongs to it.
fn group(mount: &str, own: &str) -> Option<Group> {
    let (fields, kind) = mount.split_once(" - ")?;
    let mut fields = fields.split(' ').skip(3);
    let (root, top) = (fields.next()?, PathBuf::from(fields.next()?));
    let mut kind = kind.split(' ');
    let (files, path) = match kind.next()? {
        "cgroup2" => (FILES_V2, path_of(own, "")?),
        "cgroup" if kind.nth(1)?.split(',').any(|option| option == "memory") => {
            (FILES_V1, path_of(own, "memory")?)
        }
        _ => return None,
    };
    // In a cgroup namespace, a process may see a path that does not exist below the mount. The
    // mount itself is then its group.
    let below = Path::new(path).strip_prefix(root).ok();
    let below = below.filter(|below| !below.starts_with(".."));
    Some(Group {
        directory: below.map_or_else(|| top.clone(), |below| top.join(below)),
        top,
        files,
    })
}

/// Returns the path of this process in the hierarchy of a controller, whose name is empty for
/// version 2.
fn path_of<'a>(own: &'a str, controller: &str) -> Option<&'a str> {
    own.lines().find_map(|line| {
        let (_, rest) = line.split_once(':')?;
        let (controllers, path) = rest.split_once(':')?;
        let is_it = controllers.split(',').any(|one| one == controller);
        is_it.then_some(path)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "26 23 0:23 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate\n";
    const MEMORY_V1: &str = "35 23 0:30 ROOT /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
         36 23 0:31 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n";

    #[track_caller]
    fn found(files: &[(&str, &str)], expected: Option<(u64, &str)>) {
        let read = |path: &Path| {
            let file = files.iter().find(|(name, _)| Path::new(name) == path)?;
            Some(file.1.to_owned())
        };
        let expected = expected.map(|(bytes, file)| CgroupLimit {
            bytes,
            file: file.into(),
        });
        assert_eq!(limit(&read), expected);
    }

    #[test]
    fn a_pod_sees_the_limit_of_its_container() {
        found(
            &[
                ("/proc/self/cgroup", "0::/\n"),
                ("/proc/self/mountinfo", V2),
                ("/sys/fs/cgroup/memory.max", "268435456\n"),
                ("/sys/fs/cgroup/memory.high", "max\n"),
            ],
            Some((256 << 20, "/sys/fs/cgroup/memory.max")),
        );
    }

    #[test]
    fn the_smallest_limit_on_the_way_up_counts() {
        found(
            &[
                ("/proc/self/cgroup", "0::/system.slice/tandem.service\n"),
                ("/proc/self/mountinfo", V2),
                (
                    "/sys/fs/cgroup/system.slice/tandem.service/memory.max",
                    "max\n",
                ),
                (
                    "/sys/fs/cgroup/system.slice/tandem.service/memory.high",
                    "900\n",
                ),
                ("/sys/fs/cgroup/system.slice/memory.max", "800\n"),
                ("/sys/fs/cgroup/memory.max", "max\n"),
            ],
            Some((800, "/sys/fs/cgroup/system.slice/memory.max")),
        );
    }

    #[test]
    fn version_1_is_read_where_it_is_mounted() {
        let own = "5:cpu:/a\n4:memory:/docker/c1\n0::/\n";
        let whole = MEMORY_V1.replace("ROOT", "/");
        let limit = "/sys/fs/cgroup/memory/docker/c1/memory.limit_in_bytes";
        found(
            &[
                ("/proc/self/cgroup", own),
                ("/proc/self/mountinfo", &whole),
                (limit, "4096\n"),
                (
                    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
                    "9223372036854771712",
                ),
            ],
            Some((4096, limit)),
        );
        // A container without a cgroup namespace, which only sees its own group.
        let part = MEMORY_V1.replace("ROOT", "/docker/c1");
        let limit = "/sys/fs/cgroup/memory/memory.limit_in_bytes";
        let files = [
            ("/proc/self/cgroup", own),
            ("/proc/self/mountinfo", &part),
            (limit, "4096"),
        ];
        found(&files, Some((4096, limit)));
    }

    #[test]
    fn with_both_versions_the_smaller_limit_applies() {
        let mounts = MEMORY_V1.replace("ROOT", "/") + V2;
        found(
            &[
                ("/proc/self/cgroup", "4:memory:/a\n0::/b\n"),
                ("/proc/self/mountinfo", &mounts),
                ("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", "100"),
                ("/sys/fs/cgroup/b/memory.max", "90"),
            ],
            Some((90, "/sys/fs/cgroup/b/memory.max")),
        );
    }

    #[test]
    fn no_limit_is_none() {
        found(&[], None);
        found(
            &[
                ("/proc/self/cgroup", "0::/\n"),
                ("/proc/self/mountinfo", V2),
                ("/sys/fs/cgroup/memory.max", "max\n"),
            ],
            None,
        );
    }
}
