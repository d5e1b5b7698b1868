package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// disk is a file system in an image file. A test can simulate a power failure on it: all data
// that was not synced is lost.
type disk struct {
	t          testing.TB
	image, dir string
}

const diskBytes = 1 << 30 // sparse

// onDisk puts the data directory of a node on a file system of its own. The node must not
// have been started yet.
func (n *node) onDisk(bytes int64) *disk {
	n.t.Helper()
	d := newDisk(n.t, n.dir, bytes)
	n.dir = filepath.Join(n.dir, "data")
	return d
}

// newDisk mounts a new file system at dir until the test ends. If this process may not mount,
// the test is skipped, or fails in CI: see unavailable.
func newDisk(t testing.TB, dir string, bytes int64) *disk {
	t.Helper()
	if os.Getuid() != 0 {
		unavailable(t, "a file system of its own needs root")
	}
	d := &disk{t: t, image: filepath.Join(t.TempDir(), "image"), dir: dir}
	for _, err := range []error{
		os.MkdirAll(dir, 0o755), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, bytes),
	} {
		must(t, err)
	}
	if out, err := exec.Command("mkfs.ext4", "-q", "-F", "-m", "0", d.image).CombinedOutput(); err != nil {
		unavailable(t, "mkfs.ext4: %v %s", err, out)
	}
	d.mount()
	t.Cleanup(d.unmount)
	return d
}

// mount mounts the image. After a power failure the kernel then replays the journal. The long
// commit interval keeps the kernel from syncing data that the program has not synced.
func (d *disk) mount() {
	d.t.Helper()
	if out, err := exec.Command("mount", "-t", "ext4", "-o", "loop,commit=300", d.image, d.dir).CombinedOutput(); err != nil {
		unavailable(d.t, "power cuts need the right to mount: %v %s", err, out)
	}
}

func (d *disk) unmount() {
	if out, err := exec.Command("umount", d.dir).CombinedOutput(); err != nil {
		d.t.Errorf("umount: %v %s", err, out)
	}
}

// cut simulates a power failure: it stops all writes at once, and does not even flush the
// journal.
func (d *disk) cut() {
	d.t.Helper()
	// EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, of the kernel's ext4.h.
	const shutdown, noLogFlush = 0x8004587d, 2
	f, err := os.Open(d.dir)
	must(d.t, err)
	defer f.Close()
	flags := uint32(noLogFlush)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), shutdown, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		d.t.Fatalf("shut the file system down: %v", errno)
	}
}

// back mounts the file system again after a power failure.
func (d *disk) back() {
	d.t.Helper()
	d.unmount()
	d.mount()
}

// freeze blocks all writes to the file system until thaw, without an error, like a volume
// that hangs.
func (d *disk) freeze() { d.ioctl(0xc0045877) } // FIFREEZE, of the kernel's fs.h
func (d *disk) thaw()   { d.ioctl(0xc0045878) } // FITHAW

func (d *disk) ioctl(request uintptr) {
	d.t.Helper()
	f, err := os.Open(d.dir)
	must(d.t, err)
	defer f.Close()
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, 0); errno != 0 {
		d.t.Fatalf("ioctl %#x: %v", request, errno)
	}
}
