//go:build !portable

package sockets

import (
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// descriptors returns how many descriptors of this process are above those of any client.
func descriptors(t *testing.T) (n int) {
	var limit unix.Rlimit
	all, err := os.ReadDir("/proc/self/fd")
	if err = errors.Join(err, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)); err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		if must(strconv.Atoi(e.Name())) >= int(min(limit.Cur, highest))-mostCopies {
			n++
		}
	}
	return n
}

// TestClose: each socket has a high descriptor, which does not keep it open. These descriptors let the kernel
// close the sockets between nodes before those of clients when the process is killed.
func TestClose(t *testing.T) {
	l := Listener(must(net.Listen("tcp", "127.0.0.1:0")), nil)
	dialled := Conn(must(net.Dial("tcp", l.Addr().String())))
	accepted := must(l.Accept())
	if n := descriptors(t); n != 3 {
		t.Errorf("%d high descriptors, want 3", n)
	}
	dialled.Close()
	accepted.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := accepted.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the other end reads %v", err)
	}
	other := Conn(must(net.Dial("tcp", l.Addr().String()))) // it gets the number that is free again
	dialled.Close()
	if n := descriptors(t); n != 3 {
		t.Errorf("after a second Close there are %d high descriptors, want 3", n)
	}
	if err := errors.Join(other.Close(), accepted.Close(), l.Close()); err != nil {
		t.Error(err)
	}
	if n := descriptors(t); n != 0 || copies.Load() != 0 {
		t.Errorf("%d high descriptors are left, and %d are counted", n, copies.Load())
	}
}

// TestStrangers: they take a limited number of descriptors, and connections without one work.
func TestStrangers(t *testing.T) {
	l := Listener(must(net.Listen("tcp", "127.0.0.1:0")), nil)
	defer l.Close()
	for range mostCopies + 10 {
		dialled := must(net.Dial("tcp", l.Addr().String()))
		accepted := must(l.Accept())
		defer accepted.Close()
		dialled.Close()
		accepted.SetReadDeadline(time.Now().Add(30 * time.Second))
		if _, err := accepted.Read(make([]byte, 1)); err != io.EOF {
			t.Fatal(err)
		}
	}
	if n := descriptors(t); n != mostCopies {
		t.Errorf("%d high descriptors, want %d", n, mostCopies)
	}
}
