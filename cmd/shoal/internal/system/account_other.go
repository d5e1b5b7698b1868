//go:build !linux

package system

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// isOwnSocket reports whether root or this account has the socket at addr that is connected to peer. Unless this process
// is root's, lsof does not see root's sockets.
func isOwnSocket(addr, peer netip.AddrPort) (bool, error) {
	out, err := exec.Command("/usr/sbin/lsof", "-nPa", "-Fn", fmt.Sprint("-u0,", os.Geteuid()), "-iTCP@"+addr.String()).Output()
	if _, foundNone := errors.AsType[*exec.ExitError](err); foundNone {
		err = nil
	}
	return slices.Contains(strings.Fields(string(out)), fmt.Sprintf("n%s->%s", addr, peer)), err
}
