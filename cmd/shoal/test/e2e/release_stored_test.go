package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// eachRelease runs a test for some releases, side by side.
func eachRelease(t *testing.T, releases []releasetest.Release, test func(t *testing.T, r releasetest.Release)) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.Version, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// hasOperators reports whether a release has bans and adds shards.
func hasOperators(r releasetest.Release) bool { return r.LogEntries > 1 }

// hasConnectors reports whether a release has connectors, and the cluster's users and rules.
func hasConnectors(r releasetest.Release) bool { return r.LogEntries >= 13 }

// hasTails reports whether a release has tails, and what came with them: histories, connectors that the cluster
// defines, Sparkplug, the table of devices and shoal init.
func hasTails(r releasetest.Release) bool { return r.LogEntries >= 14 }

// hasRoles reports whether a release has roles, and what came with them: certificates for users, encrypted secrets, shared
// payloads, leftover sessions that wait for room, and the grace.
func hasRoles(r releasetest.Release) bool { return r.LogEntries >= 15 }

// hasQueuedQoS0 reports whether a release has retained QoS 0 messages in its log, and what came with that: users with only one
// certificate, the quotas of users on disk, moved-from and shoal readings.
func hasQueuedQoS0(r releasetest.Release) bool { return r.LogEntries >= 16 }

// hasLightQueues reports whether a release numbers retained QoS 0 messages in place of queueing them, and has what came with
// that: cached bodies, share windows, and a history's device and time. Its shards also send their lineage with their routes.
func hasLightQueues(r releasetest.Release) bool { return r.LogEntries >= 17 }

// hasLoans reports whether a release lets queues borrow, and has what came with that: an operator's limits for a session,
// and a history's device for some of its topics.
func hasLoans(r releasetest.Release) bool { return r.LogEntries >= 18 }

// hasTenants reports whether a release has tenants, and what came with them: apply, erases, and the periods of a history.
func hasTenants(r releasetest.Release) bool { return r.LogEntries >= 19 }

// ownShoal runs a command of the program that the node runs.
func (n *node) ownShoal(args ...string) string {
	n.t.Helper()
	return command(n.t, "", cmp.Or(n.program, program), append(args, "--http-addr="+n.http)...)
}

// fixture is the files that a release has left.
type fixture struct {
	release                              releasetest.Release
	data, backup, outside, folder, grace string
}

func fixtureIn(dir string, r releasetest.Release) fixture {
	name := filepath.Join(dir, r.Version)
	return fixture{r, name + ".tar.gz", name + ".backup.tar.gz", name + ".json", name + ".init.tar.gz", name + ".grace.tar.gz"}
}

// outside is what devices and targets remember of a cluster.
type outside struct {
	Users      storedUsers
	Connectors storedConnectors
	Spools     storedSpools  `json:",omitzero"`
	Devices    storedDevices `json:",omitzero"`
	Roles      storedRoles   `json:",omitzero"`
	Shares     storedShares  `json:",omitzero"`
	QoS0       storedQoS0    `json:",omitzero"`
}

// write stores everything that the release can store: some of it in checkpoints, the rest only in
// the log. Then it calls end for the node.
func (f fixture) write(t *testing.T, end func(*node)) {
	t.Helper()
	c, n := fixtureNode(t)
	n.program = f.release.Program(t)
	o := &outside{Users: storedUsers{Name: "single"}}
	if hasConnectors(f.release) {
		o.Connectors.startTargets(t)
		n.configure(o.Connectors.config)
	}
	var definitions storedDefinitions
	checkpoint := func() { awaitCheckpoint(t, n) }
	halfWay := checkpoint
	if hasTails(f.release) {
		f.writeInit(t, end)
		definitions.startTarget(t, c)
		config := spoolsConfig + o.Connectors.config
		if hasRoles(f.release) {
			config += secretsKeyConfig(t)
		}
		n.configure(config)
		c.serve()
		o.Devices.store(c, n, func() { // a stop saves the table at once
			n.restart(n.program)
			c.awaitReady()
		})
		halfWay = func() { o.Spools.store(c, func() { definitions.store(c, checkpoint) }) }
	}
	if hasRoles(f.release) {
		f.writeGrace(t)
		o.Roles.issue(t, n.program)
		halfWay = func() {
			o.Shares.store(c, func() { o.Roles.store(n, func() { o.Spools.store(c, func() { definitions.store(c, checkpoint) }) }) })
		}
	}
	if hasTenants(f.release) {
		write := checkpoint
		checkpoint = func() { storeErased(c, func() { storeTenants(c, write) }) }
	}
	if hasLoans(f.release) {
		write := checkpoint
		checkpoint = func() { storeChannels(c, func() { storeLimited(c, write) }) }
	}
	if hasLightQueues(f.release) {
		write := checkpoint
		checkpoint = func() { storeGateway(c, func() { storeBodies(c, write) }) }
	}
	if hasQueuedQoS0(f.release) {
		o.Roles.issuePinned(t, n.program)
		// These come last, because the others wait for metrics of all tails.
		write := checkpoint
		checkpoint = func() {
			o.Roles.storePinned(n, func() { storeReadings(c, func() { o.QoS0.store(c, f.release, write) }) })
		}
	}
	c.serve()
	mortal := (&storedState{t: t, c: c, name: "single"}).store(func() {
		if hasOperators(f.release) {
			command(t, "", n.program, "ban", "add", "--client=banned", "--http-addr="+n.http)
			command(t, "", n.program, "cluster", "shards", "--count=3", "--force", "--http-addr="+n.http)
			eventually(t, "sessions move to the new shard", func() error {
				s, err := n.status()
				if err == nil && (len(s.Placement) < 3 || s.Placement[2].Slots < directory.Slots/3) {
					err = fmt.Errorf("shards: %+v", s.Placement)
				}
				return err
			})
		}
		if !hasConnectors(f.release) {
			halfWay()
			return
		}
		o.Users.store(n, func() { o.Connectors.store(c, halfWay) })
	})
	defer mortal.offline()
	if f.release.Backup != 0 {
		dir := t.TempDir()
		args := []string{"backup", filepath.Join(dir, "shoal.backup")}
		if hasTails(f.release) {
			args = append(args, "--histories")
		}
		n.ownShoal(args...)
		must(t, pack(f.backup, dir))
	}
	end(n)
	must(t, pack(f.data, n.dir))
	if hasConnectors(f.release) {
		text, err := json.MarshalIndent(o, "", " ")
		must(t, errors.Join(err, os.WriteFile(f.outside, append(text, '\n'), 0o644)))
	}
}

// awaitCheckpoint waits until a shard's state file has been written.
func awaitCheckpoint(t *testing.T, n *node) {
	t.Helper()
	begin := time.Now()
	eventually(t, "a checkpoint", func() error {
		files, err := filepath.Glob(filepath.Join(n.dir, "state-[1-9].db"))
		for _, f := range files {
			if s, err := os.Stat(f); err == nil && s.ModTime().After(begin) {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("none of %v was written", files))
	})
}

// prepare gives a cluster that has not started the targets and listeners that the fixture needs. The
// function that it returns finds all that clients, users and connectors have stored.
func (f fixture) prepare(t *testing.T, c *cluster) (check func(isRestored bool)) {
	t.Helper()
	state := &storedState{t: t, c: c, name: "single"}
	if !hasConnectors(f.release) {
		return func(bool) { state.check() }
	}
	skipIfShort(t)
	var o outside
	text, err := os.ReadFile(f.outside)
	must(t, errors.Join(err, json.Unmarshal(text, &o)))
	o.Connectors.startTargets(t)
	config := "allow-anonymous: true\n" + o.Connectors.config
	if hasRoles(f.release) {
		o.Roles.prolong(t)
		o.Roles.writeFiles(t)
		config = secretsKeyConfig(t) + config
	}
	listeners, certified := map[*node]string{}, map[*node]string{}
	for _, n := range c.nodes {
		listeners[n] = unusedAddr(t)
		var more []string
		if hasRoles(f.release) {
			certified[n] = unusedAddr(t)
			more = append(more, o.Roles.listener(certified[n]))
		}
		n.configure(usersListener(listeners[n], more...) + config)
	}
	var definitions storedDefinitions
	if hasTails(f.release) {
		definitions.startTarget(t, c)
	}
	return func(isRestored bool) {
		o.Connectors.check(c, isRestored)
		state.check()
		for n, addr := range listeners {
			o.Users.check(n, addr)
		}
		if !hasTails(f.release) {
			return
		}
		o.Spools.check(c)
		definitions.check(c, isRestored && !hasRoles(f.release))
		if !isRestored { // backups lack the table
			o.Devices.check(c.nodes[0])
		}
		if !hasRoles(f.release) {
			return
		}
		o.Shares.check(c)
		for n, addr := range certified {
			o.Roles.check(n, addr, isRestored)
		}
		o.Roles.checkNewCertificate(certified[c.nodes[0]])
		if !hasQueuedQoS0(f.release) {
			return
		}
		o.QoS0.check(c)
		for n, addr := range certified {
			o.Roles.checkPinned(n, addr)
			checkReadings(n)
			if hasLightQueues(f.release) {
				checkGateway(n)
			}
			if hasLoans(f.release) {
				checkChannels(n)
			}
			if hasTenants(f.release) {
				checkTenants(n, listeners[n])
				checkErased(n)
			}
		}
		if hasLightQueues(f.release) {
			checkBodies(c)
		}
		if hasLoans(f.release) {
			checkLimited(c)
		}
	}
}

// checkData starts this build on the data directory, and finds all of it after one more restart,
// which may convert it.
func (f fixture) checkData(t *testing.T) {
	t.Parallel()
	c, n := fixtureNode(t)
	must(t, unpack(f.data, n.dir))
	check := f.prepare(t, c)
	c.serve()
	n.restart("")
	c.awaitReady()
	check(false)
	if _, err := os.Stat(filepath.Join(n.dir, "log.db")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the log is not converted after the upgrade: %v", err)
	}
	if !hasOperators(f.release) {
		return
	}
	if bans := command(t, "", program, "ban", "list", "--http-addr="+n.http); !strings.Contains(bans, "banned") {
		t.Errorf("the ban is gone:\n%s", bans)
	}
	if s, err := n.status(); err != nil || len(s.Placement) != 3 {
		t.Errorf("%d shards, want 3 (%v)", len(s.Placement), err)
	}
}

// check opens the data directories and the folder from shoal init, and restores the backup to a cluster of some nodes.
func (f fixture) check(t *testing.T, nodes int) {
	t.Run("data", f.checkData)
	if hasTails(f.release) {
		t.Run("init", f.checkInit)
	}
	if hasRoles(f.release) {
		t.Run("grace", f.checkGrace)
	}
	if f.release.Backup == 0 {
		return
	}
	t.Run("backup", func(t *testing.T) {
		t.Parallel()
		c, dir := newCluster(t, nodes, nodes+1), t.TempDir()
		must(t, unpack(f.backup, dir))
		check := f.prepare(t, c)
		c.serve().nodes[0].shoal("restore", filepath.Join(dir, "shoal.backup"))
		check(true)
	})
}

// TestReleaseFixtures: what killed nodes of the latest release have left opens whole, and so does its backup.
// The test needs no history of the repository, and no compiler that still builds the release. It
// makes the files of a new release.
func TestReleaseFixtures(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	f := fixtureIn("testdata", releasetest.Latest())
	if _, err := os.Stat(f.data); errors.Is(err, fs.ErrNotExist) {
		f.write(t, (*node).kill)
		t.Fatalf("release %s had no fixtures: commit the new files in testdata", f.release.Version)
	}
	f.check(t, 1)
}

// TestReleaseFixturesOfOlder: the same for the releases before it, whose cluster version has to rise first.
func TestReleaseFixturesOfOlder(t *testing.T) {
	skipIfShort(t)
	eachRelease(t, releasetest.Older(), func(t *testing.T, r releasetest.Release) { fixtureIn("testdata", r).check(t, 1) })
}

// TestReleaseDataOpens: the same with new files of a node that has stopped in order, and with a
// restore to three nodes.
//
//test:long
func TestReleaseDataOpens(t *testing.T) {
	skipIfShort(t)
	eachRelease(t, releasetest.All, func(t *testing.T, r releasetest.Release) {
		f := fixtureIn(t.TempDir(), r)
		f.write(t, (*node).stop)
		f.check(t, 3)
	})
}
