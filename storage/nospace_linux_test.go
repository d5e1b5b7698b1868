//go:build amd64 || arm64

package storage

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// withFailingCall runs fn on a thread of its own, on which the kernel answers one system call with errno.
func withFailingCall(t *testing.T, call uint32, errno unix.Errno, fn func() error) (err error) {
	t.Helper()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	refused := make(chan unix.Errno)
	go func() {
		runtime.LockOSThread() // never unlocked, so the filter ends with the goroutine
		_ = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
		_, _, e := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
		if e == 0 {
			err = fn()
		}
		refused <- e
	}()
	if e := <-refused; e != 0 {
		t.Skip("failing a system call needs seccomp: ", e)
	}
	return err
}

// Whichever call finds no space, the directory opens again with its contents. Only a failed flush taints it.
func TestOnlyAFlushWithoutSpaceTaints(t *testing.T) {
	grow := func(_ *Dir, s *StateFile) error {
		return s.Checkpoint(markerAt(2), func(r Rows) error { return r.Put("b", []byte("k"), make([]byte, 5<<20)) })
	}
	compact := func(_ *Dir, s *StateFile) error { return s.Compact(t.Context()) }
	create := func(d *Dir, _ *StateFile) error { _, err := d.OpenState(2); return err }
	boot := func(d *Dir, _ *StateFile) error { _, err := d.NextBoot(); return err }
	seal := func(_ *Dir, s *StateFile) error { return s.Checkpoint(markerAt(2), changeParts(0, 0)) }
	startLog := func(d *Dir, _ *StateFile) error { _, err := d.OpenLog(LogOptions{Engine: EngineSegments}); return err }
	const goesOn, stops, taints = "goes on", "stops", "is tainted"
	for _, tt := range []struct {
		name string
		call uint32
		do   func(*Dir, *StateFile) error
		want string
	}{
		{"ftruncate of a state", unix.SYS_FTRUNCATE, grow, stops},
		{"ftruncate of a copy", unix.SYS_FTRUNCATE, compact, goesOn},
		{"ftruncate of a new state", unix.SYS_FTRUNCATE, create, stops},
		{"ftruncate of the log", unix.SYS_FTRUNCATE, startLog, stops},
		{"write of a state", unix.SYS_PWRITE64, grow, stops},
		{"open of a new state", unix.SYS_OPENAT, create, stops},
		{"rename of a new state", unix.SYS_RENAMEAT, create, stops},
		{"rename of a copy", unix.SYS_RENAMEAT, compact, stops},
		{"rename of the identity", unix.SYS_RENAMEAT, boot, stops},
		{"rename of a part", unix.SYS_RENAMEAT, seal, goesOn},
		{"mkdir for parts", unix.SYS_MKDIRAT, seal, goesOn},
		{"fsync of a state", unix.SYS_FSYNC, grow, taints},
		{"fdatasync of a state", unix.SYS_FDATASYNC, grow, taints},
		{"fsync of the identity", unix.SYS_FSYNC, boot, taints},
	} {
		for _, errno := range []unix.Errno{unix.ENOSPC, unix.EDQUOT} {
			t.Run(fmt.Sprint(tt.name, " ", unix.ErrnoName(errno)), func(t *testing.T) {
				path := t.TempDir()
				d := openDir(t, path)
				s := openTestState(t, d, 1)
				must(t, d.RaiseFormat())
				must(t, s.Checkpoint(markerAt(1), putAt(markerAt(1))))
				before := dumpState(t, s, "a", "b")

				err := withFailingCall(t, tt.call, errno, func() error { return tt.do(d, s) })
				if err == nil || !strings.Contains(err.Error(), errno.Error()) {
					t.Fatal("the call has not failed: ", err)
				}
				got := goesOn
				if Check(path, Options{NodeID: "n1"}) != nil {
					got = taints
				} else if d.Failed() != nil {
					got = stops
				}
				if got != tt.want {
					t.Fatalf("after %q the directory %s, want: %s", err, got, tt.want)
				}
				if _ = d.Close(); got == taints {
					return
				}
				d = openDir(t, path)
				s = openTestState(t, d, 1)
				if after := dumpState(t, s, "a", "b"); after != before {
					t.Errorf("the state was\n%s\nand is\n%s", before, after)
				}
				must(t, tt.do(d, s))
			})
		}
	}
}
