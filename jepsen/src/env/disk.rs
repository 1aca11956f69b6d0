//! A node's disk, which is either a directory or a separate ext4 file system in an image file.
//!
//! The image is mounted so that no data becomes durable by accident: the journal is committed only every five minutes,
//! and a rename does not flush the file. Data that was not synced is lost on power loss.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use rustix::fs::{FallocateFlags, IFlags, fallocate, ioctl_getflags, ioctl_setflags, major, minor, statvfs};

use super::command::run;

/// The size of an image, enough for up to three WAL segments of 64 MiB and the data of a run.
const IMAGE_BYTES: u64 = 768 << 20;
/// The file that fills a disk.
const FILLER: &str = "filler";
/// The filler is grown in steps no smaller than this.
const FILLER_STEP_BYTES_MIN: u64 = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum DiskKind {
    /// A plain directory, which retains unsynced data as long as the machine stays up.
    Folder,
    /// An ext4 image on a loop device. Needs root.
    Image,
}

#[derive(Debug)]
pub struct Disk {
    kind: DiskKind,
    image: PathBuf,
    /// The mount point, or the plain directory if there is no image.
    pub path: PathBuf,
}

impl Disk {
    /// Creates an empty disk below `home`.
    pub(super) async fn create(home: &Path, kind: DiskKind) -> Result<Self> {
        let disk = Self { kind, image: home.join("disk.img"), path: home.join("disk") };
        fs::create_dir_all(&disk.path)?;
        disk.format().await?;
        Ok(disk)
    }

    async fn format(&self) -> Result<()> {
        if self.kind == DiskKind::Image {
            File::create(&self.image)?.set_len(IMAGE_BYTES)?;
            run("mkfs.ext4", &["-q", "-F", text(&self.image)?]).await?;
            self.mount().await?;
        }
        Ok(())
    }

    async fn mount(&self) -> Result<()> {
        run("mount", &["-o", "loop,commit=300,noauto_da_alloc", text(&self.image)?, text(&self.path)?]).await?;
        Ok(())
    }

    pub async fn unmount(&self) -> Result<()> {
        if self.kind == DiskKind::Image {
            run("umount", &[text(&self.path)?]).await?;
        }
        Ok(())
    }

    /// Simulates a power loss: unsynced data is discarded, and no further write reaches the disk. It uses `xfs_io`,
    /// whose shutdown ioctl also works on ext4.
    pub async fn cut_power(&self) -> Result<()> {
        self.need_image()?;
        run("xfs_io", &["-x", "-c", "shutdown", text(&self.path)?]).await?;
        Ok(())
    }

    /// Makes the disk unavailable like [`Self::cut_power`], but without losing data.
    pub async fn sync_and_cut_power(&self) -> Result<()> {
        rustix::fs::syncfs(File::open(&self.path)?)?;
        self.cut_power().await
    }

    /// Remounts the disk after [`Self::cut_power`]. No process may be using it.
    pub async fn restore_power(&self) -> Result<()> {
        self.unmount().await?;
        self.mount().await
    }

    /// Replaces the disk with an empty one. No process may be using it.
    pub async fn replace(&self) -> Result<()> {
        self.unmount().await?;
        fs::remove_dir_all(&self.path)?;
        fs::create_dir_all(&self.path)?;
        self.format().await
    }

    /// Fills all free space, by allocating blocks without writing them.
    pub fn fill(&self) -> Result<()> {
        self.need_image()?;
        let filler = File::create(self.path.join(FILLER))?;
        let mut len = 0;
        let mut step = statvfs(&self.path)?.f_bavail * statvfs(&self.path)?.f_frsize;
        while step >= FILLER_STEP_BYTES_MIN {
            match fallocate(&filler, FallocateFlags::empty(), len, step) {
                Ok(()) => len += step,
                Err(rustix::io::Errno::NOSPC) => step /= 2,
                Err(error) => return Err(error).context("filling the disk"),
            }
        }
        Ok(())
    }

    /// Frees the space again. The deletion is synced, so that the filler does not reappear after a power loss.
    pub fn free(&self) -> Result<()> {
        fs::remove_file(self.path.join(FILLER))?;
        Ok(File::open(&self.path)?.sync_all()?)
    }

    /// Sets or clears the immutable flag of all existing files, which keeps even root from deleting them. New files are
    /// not affected.
    pub fn pin_files(&self, pinned: bool) -> Result<()> {
        self.need_image()?;
        pin_files(&self.path, pinned)
    }

    /// Freezes the file system, so that every write blocks.
    pub async fn freeze(&self) -> Result<()> {
        self.need_image()?;
        run("fsfreeze", &["--freeze", text(&self.path)?]).await?;
        Ok(())
    }

    /// Unfreezes the file system. Does nothing if it is not frozen.
    pub async fn thaw(&self) {
        if self.kind == DiskKind::Image
            && let Ok(path) = text(&self.path)
        {
            drop(run("fsfreeze", &["--unfreeze", path]).await);
        }
    }

    /// Returns the loop device as `major:minor`.
    pub fn device(&self) -> Result<String> {
        self.need_image()?;
        let device = fs::metadata(&self.path)?.dev();
        Ok(format!("{}:{}", major(device), minor(device)))
    }

    fn need_image(&self) -> Result<()> {
        if self.kind != DiskKind::Image {
            bail!("this operation needs a disk image");
        }
        Ok(())
    }
}

fn pin_files(dir: &Path, pinned: bool) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        // Skip temporary files, because an immutable file cannot be renamed to its final name. Any file may also have
        // been deleted since the listing.
        let Some(file) = File::open(&path).ok().filter(|_| !path.to_string_lossy().contains('#')) else { continue };
        if path.is_dir() {
            pin_files(&path, pinned)?;
            continue;
        }
        let mut flags = ioctl_getflags(&file)?;
        flags.set(IFlags::IMMUTABLE, pinned);
        ioctl_setflags(&file, flags).with_context(|| path.display().to_string())?;
    }
    Ok(())
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not valid UTF-8")
}
