package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// This file adds users with only one certificate, or none, to storedRoles.

const (
	pinnedUser, removedUser = "pinned", "pinned-removed"
	// stolenFiles name the first certificate of pinnedUser, which is refused.
	stolenFiles = "pinned-stolen"
)

// issuePinned lets a program issue their certificates. These get a late end now, because prolong would change their fingerprints.
func (r *storedRoles) issuePinned(t *testing.T, shoal string) {
	t.Helper()
	for files, user := range map[string]string{pinnedUser: pinnedUser, stolenFiles: pinnedUser, removedUser: removedUser} {
		dir := r.saveFiles(t, usersCA)
		certify(t, shoal, dir, user)
		r.readFiles(t, dir, user, files)
	}
	r.signAgain(t, 100, pinnedUser, stolenFiles, removedUser)
}

// storePinned adds the users with the node's own program, and calls halfWay in the middle.
func (r *storedRoles) storePinned(n *node, halfWay func()) {
	n.t.Helper()
	dir := r.saveFiles(n.t, pinnedUser)
	n.ownShoal("user", "add", pinnedUser, "--certificate="+filepath.Join(dir, pinnedUser+".crt"))
	n.ownShoal("user", "add", removedUser, "--certificate=none")
	halfWay()
	n.ownShoal("user", "remove", removedUser)
	n.ownShoal("rule", "add", "--user="+pinnedUser, "allow", "publish", "stored/roles/%u")
}

// checkPinned uses the certificates at addr, the listener of a node. It leaves the users as they were.
func (r *storedRoles) checkPinned(n *node, addr string) {
	n.t.Helper()
	r.connect(addr, pinnedUser, packet.CodeSuccess)
	r.connect(addr, stolenFiles, packet.CodeNotAuthorized)
	n.ownShoal("user", "add", removedUser)
	r.connect(addr, removedUser, packet.CodeNotAuthorized)
	n.ownShoal("user", "remove", removedUser)
}

// saveFiles returns a new directory with the certificate and the key of one name.
func (r *storedRoles) saveFiles(t testing.TB, name string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for _, file := range []string{name + ".crt", name + ".key"} {
		must(t, os.WriteFile(filepath.Join(dir, file), []byte(r.Files[file]), 0o600))
	}
	return dir
}
