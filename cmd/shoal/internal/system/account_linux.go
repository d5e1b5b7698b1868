package system

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// These types are those of sock_diag(7). It finds one socket at once, whereas /proc/net/tcp lists those of all clients.
type (
	socketID struct {
		Port, PeerPort [2]byte
		Addr, PeerAddr [16]byte
		Interface      uint32
		Cookie         [2]uint32
	}
	socketRequest struct {
		Header                        unix.NlMsghdr
		Family, Protocol, Extended, _ uint8
		States                        uint32
		ID                            socketID
	}
	socketAnswer struct {
		Header                                  unix.NlMsghdr
		Family, State, Timer, Retransmits       uint8
		ID                                      socketID
		Expires, Received, Unsent, Owner, Inode uint32
	}
)

// isOwnSocket reports whether root or this account has the socket at addr that is connected to peer.
func isOwnSocket(addr, peer netip.AddrPort) (bool, error) {
	const anyCookie = ^uint32(0)
	q := socketRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, ID: socketID{Cookie: [2]uint32{anyCookie, anyCookie}}}
	q.Header = unix.NlMsghdr{Len: uint32(binary.Size(q)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if addr.Addr().Is6() {
		q.Family = unix.AF_INET6
	}
	binary.BigEndian.PutUint16(q.ID.Port[:], addr.Port())
	binary.BigEndian.PutUint16(q.ID.PeerPort[:], peer.Port())
	copy(q.ID.Addr[:], addr.Addr().AsSlice())
	copy(q.ID.PeerAddr[:], peer.Addr().AsSlice())
	a, err := askKernel(&q)
	switch {
	case err != nil && !errors.Is(err, unix.ENOENT):
		return false, err
	case a.Inode == 0: // the kernel gives a closed socket to root
		return false, ErrEndClosed
	case a.ID.PeerPort != q.ID.PeerPort: // without a match, it answers with a listener at addr
		return false, ErrEndClosed
	}
	if a.Owner != 0 && int(a.Owner) != os.Geteuid() {
		return false, nil
	}
	return !isOverflowID(os.DirFS("/proc"), a.Owner), nil
}

// isOverflowID reports whether an ID may stand for any account that the process's user namespace does not map: see user_namespaces(7).
// If the kernel does not tell, its default does.
func isOverflowID(proc fs.FS, id uint32) bool {
	overflow := uint32(65534)
	if text, err := fs.ReadFile(proc, "sys/kernel/overflowuid"); err == nil {
		_, _ = fmt.Sscan(string(text), &overflow)
	}
	if id != overflow {
		return false
	}
	uidMap, _ := fs.ReadFile(proc, "self/uid_map")
	mapsAll := slices.Equal(strings.Fields(string(uidMap)), []string{"0", "0", "4294967295"})
	return !mapsAll
}

func askKernel(q *socketRequest) (a socketAnswer, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return a, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	request, _ := binary.Append(nil, binary.NativeEndian, q) // it has a fixed size
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return a, os.NewSyscallError("sendto", err)
	}
	answer := make([]byte, 1024)
	if _, _, err := unix.Recvfrom(fd, answer, unix.MSG_DONTWAIT); err != nil { // the kernel has answered during Sendto
		return a, os.NewSyscallError("recvfrom", err)
	}
	if _, err = binary.Decode(answer, binary.NativeEndian, &a); a.Header.Type == unix.NLMSG_ERROR {
		return socketAnswer{}, os.NewSyscallError("sock_diag", unix.Errno(-int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:]))))
	}
	return a, err
}
