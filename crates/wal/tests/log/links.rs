//! Hard links and removed names: the simulated disk beside the real one, and what a power cut leaves of them.

use std::collections::BTreeSet;
use std::io::ErrorKind::{AlreadyExists, DirectoryNotEmpty, NotADirectory, NotFound};
use std::path::Path;

use quorate_wal::io::OpenMode;
use quorate_wal::testkit::SimIo;
use quorate_wal::{Io, StdIo};

fn path(text: &str) -> &Path {
    Path::new(text)
}

/// A disk with the durable file `/a/file` and the durable, empty directory `/b`.
fn disk() -> SimIo {
    let disk = SimIo::new(1);
    disk.set_contents("/a/file", b"contents".to_vec());
    disk.ensure_dir(path("/b")).unwrap();
    disk
}

/// The files of each disk that a power cut may leave.
fn outcomes(disk: &SimIo) -> Vec<String> {
    let files = |left: SimIo| left.paths().iter().map(|path| path.display().to_string()).collect::<Vec<_>>();
    let all: BTreeSet<String> = disk.crash_states(6).map(|left| files(left).join(" ")).collect();
    all.into_iter().collect()
}

#[test]
fn the_simulated_disk_links_and_removes_like_the_real_one() {
    let real = tempfile::tempdir().unwrap();
    for (io, root) in [(&StdIo as &dyn Io, real.path()), (&SimIo::new(1), path("/root"))] {
        let (dir, first, second) = (root.join("dir"), root.join("first"), root.join("dir/second"));
        io.ensure_dir(&dir).unwrap();
        io.replace(&first, b"old").unwrap();
        io.link(&first, &second).unwrap();
        io.rename(&first, &second).unwrap();
        let refused = [
            io.link(&first, &second),
            io.link(&root.join("absent"), &root.join("third")),
            io.link(&first, &root.join("absent/third")),
            io.remove_dir(&dir),
            io.remove_dir(&first),
            io.remove_dir(&root.join("absent")),
        ];
        let kinds = refused.map(|result| result.unwrap_err().kind());
        assert_eq!(kinds, [AlreadyExists, NotFound, NotFound, DirectoryNotEmpty, NotADirectory, NotFound]);

        io.open(&first, OpenMode::ReadWrite).unwrap().write_all_at(b"new", 0).unwrap();
        io.remove(&first).unwrap();
        assert_eq!(io.read(&second, 3).unwrap(), b"new");

        let (open, mut read) = (io.open(&second, OpenMode::Read).unwrap(), [0; 3]);
        io.remove(&second).unwrap();
        io.remove_dir(&dir).unwrap();
        io.sync_dir(root).unwrap();
        open.read_exact_at(&mut read, 0).unwrap();
        assert_eq!(&read, b"new", "an open file outlives its last name");
        assert_eq!(io.list(root).unwrap(), [""; 0]);
    }
}

#[test]
fn a_link_takes_no_space_and_is_durable_once_its_own_directory_is_synced() {
    let disk = disk();
    disk.link(path("/a/file"), path("/b/link")).unwrap();
    assert_eq!(disk.used_bytes(), 8);
    disk.remove(path("/a/file")).unwrap();
    disk.sync_dir(path("/a")).unwrap();
    assert_eq!(outcomes(&disk), ["", "/b/link"]);
    disk.sync_dir(path("/b")).unwrap();
    disk.cut_power();
    assert_eq!(disk.contents("/b/link").unwrap(), b"contents");
}

#[test]
fn renames_of_one_link_leave_it_one_name_and_the_other_link_alone() {
    let disk = disk();
    disk.link(path("/a/file"), path("/b/1")).unwrap();
    disk.sync_dir(path("/b")).unwrap();
    disk.rename(path("/b/1"), path("/b/2")).unwrap();
    disk.rename(path("/b/2"), path("/b/3")).unwrap();
    assert_eq!(outcomes(&disk), ["/a/file /b/1", "/a/file /b/2", "/a/file /b/3"]);
}

#[test]
fn a_removed_directory_may_return_with_its_files_until_its_parent_is_synced() {
    let disk = disk();
    disk.remove(path("/a/file")).unwrap();
    disk.remove_dir(path("/a")).unwrap();
    assert_eq!(outcomes(&disk), ["", "/a/file"]);
    disk.sync_dir(path("/")).unwrap();
    assert_eq!(outcomes(&disk), [""]);
    disk.ensure_dir(path("/a")).unwrap();
    assert_eq!(outcomes(&disk), [""], "a new directory of the same name is empty");
}
