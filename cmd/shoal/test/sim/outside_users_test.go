package sim_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

func withClusterUsers(t *testing.T) string {
	return "--shards=1 --config=" + scratchFile(t, "shoal.yaml", "authentication: [{cluster: {}}]\n")
}

// expectLogin tries a password at the last node.
func (s site) expectLogin(want bool, user, password, client string) {
	s.t.Helper()
	c := s.Process(len(s.Machines()) - 1).Dial(packet.V5)
	defer time.Sleep(100 * time.Millisecond) // until the session has ended, no other user gets its identifier
	defer c.Close()
	ack := c.TryConnect(mqtttest.ID(client), func(p *packet.Connect) {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, user, true, []byte(password)
	})
	if ack.Code.Failed() == want || ack.Code == packet.CodeServerUnavailable {
		s.t.Errorf("user %q with %q as %q: CONNACK %v", user, password, client, ack.Code)
	}
}

// TestUserCommands goes through the life of a device and of its rules.
func TestUserCommands(t *testing.T) {
	onSite(t, 3, withClusterUsers(t), func(s site) {
		o := s.operator()
		first := o.ok("user add pump --group plant,north --client-id p1 --expires 90d", "shown only now")
		s.expectLogin(true, "pump", first, "p1")
		s.expectLogin(false, "pump", first, "p2")
		o.run(1, "exists", "", "user", "add", "pump")

		second := o.ok("user passwd pump --keep", "")
		s.expectLogin(true, "pump", first, "p1")
		o.ok("user retire pump", "")
		s.expectLogin(false, "pump", first, "p1")
		o.ok("user disable pump", "is disabled")
		s.expectLogin(false, "pump", second, "p1")
		o.ok("user enable pump", "is enabled")
		o.ok("user set pump --client-id= --add-group=new --remove-group=north --expires=never --description=a\u202eb", "")
		s.expectLogin(true, "pump", second, "p2")
		o.ok("user show pump", "groups       new,plant")
		o.ok("user list --group plant", `"a\u202eb"`)
		o.ok("user groups", "plant")
		o.run(1, "is not in the group", "", "user", "set", "pump", "--remove-group=nrth")

		o.ok("rule add --group plant allow publish,subscribe plant/%u/#", "# 1")
		o.run(0, "", "", "rule", "add", "--group=plant", "--position=1", "{deny: [publish], topics: ['plant/+/set'], retain: true}")
		o.ok("rule check pump publish plant/pump/set", "rule 2")
		o.run(3, "rule 1", "", "rule", "check", "pump", "publish", "plant/pump/set", "--retain")
		list := o.ok("rule list --group plant", "")
		o.run(0, "# 2", list, "rule", "set", "-", "--user=pump")
		o.run(2, "is empty", "", "rule", "set", "-", "--user=pump")
		o.run(2, "is empty", "", "rule", "add", "--user=", "allow", "publish", "#")
		o.ok("rule remove 1 --user pump", "")
		o.ok("rule check pump publish plant/pump/set --retain", "user pump")
		o.run(3, "no: ", "", "rule", "check", "pump", "subscribe", "office")
		o.ok("rule default allow", "default: allow")
		o.ok("rule check pump subscribe office", "yes: ")

		o.run(0, "is added", "chosen\n", "user", "add", "ann", "--stdin")
		s.expectLogin(true, "ann", "chosen", "a")
		o.run(2, "--file is missing", "", "user", "remove", "ann", "--file=")
		o.ok("user remove ann", "1 removed")
		s.expectLogin(false, "ann", "chosen", "a")
		o.run(1, "ann", "", "user", "remove", "ann")

		o.run(2, "would be a Topic Filter", "", "rule", "add", "deny", "publish", "subscribe", "a/#")
		o.run(2, "want 1 for the first place", "", "rule", "add", "--position=0", "deny", "publish", "a/#")
		o.ok("rule add --group plnt deny publish a/#", "no user of the cluster is in the group plnt")
		o.run(2, "shoal: topics: is missing", "", "rule", "add", "{deny: publish}")
		o.run(2, "want a day", "", "user", "add", "late", "--expires=43200")
		o.ok("user add late --expires=2020-01-01", "its end date has passed")

		o.run(0, "everybody: 2", `{"clients": [], "groups": [{"groupname": "guests"}], "anonymousGroup": "guests"}`, "user", "import", "-")
		o.ok("rule list", "default: allow\nrules:\n- ")
		o.run(0, "has rules that allow topics", `{"name": "new", "rules": [{"allow": ["publish"], "topics": ["a"]}]}`, "user", "import", "-", "--dry-run")
		o.run(2, "want a file", "user\nnew\n", "user", "import", "-", "--secrets=-")
	})
}

// losingAnswer turns one answer into an error, although the node has carried the request out.
type losingAnswer struct {
	http.RoundTripper
	countdown int
}

func (l *losingAnswer) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := l.RoundTripper.RoundTrip(r)
	if l.countdown--; l.countdown == 0 && err == nil {
		answer.StatusCode = http.StatusForbidden
	}
	return answer, err
}

// TestImportRunsAgain: an import whose answer is lost half-way has all its secrets on disk. It
// continues without replacing one, and an export brings the same users to another cluster.
func TestImportRunsAgain(t *testing.T) {
	onSite(t, 1, withClusterUsers(t), func(s site) {
		o := s.operator()
		o.ok("user add device-7", "")
		table := "Devices\n\nUser;Password;Group\n=ann;chosen;a\n=ann;twice;a\n"
		for i := range 4500 {
			table += fmt.Sprintf("device-%d;;fleet\n", i)
		}
		const path = "fleet.csv" // relative, because the command takes what is below /dev/shm for a device
		s.t.Chdir(filepath.Dir(scratchFile(s.t, path, table)))
		secretsPath := strings.TrimSuffix(path, "csv") + "secrets.csv"
		o.run(1, "4500 created", "", "user", "import", path, "--dry-run")
		if _, err := os.Stat(secretsPath); err == nil {
			s.t.Fatal("a dry run has written secrets")
		}

		broken := &losingAnswer{o.client.Transport, 6} // the node has added the second batch
		operator{s, &http.Client{Transport: broken}}.run(1, "stopped after 2000 of 4501 users", "", "user", "import", path)
		before, err := os.ReadFile(secretsPath)
		s.must(err)
		s.must(os.WriteFile(secretsPath, append(before, "device-4000,CUTSH"...), 0o600))
		rotated := o.ok("user passwd device-1", "")

		o.run(1, path+`:5: refused: user "=ann": duplicate`, "", "user", "import", path)
		o.run(1, "0 created, 1 replaced, 4500 unchanged", "", "user", "import", path, "--replace")
		after, err := os.ReadFile(secretsPath)
		s.must(err)
		lines := strings.Fields(string(after))[1:]
		if info, _ := os.Stat(secretsPath); !strings.HasPrefix(string(after), string(before)) || len(lines) != 4499 || info.Mode().Perm() != 0o600 {
			s.t.Fatalf("%d secrets, mode %v; the file began with %d bytes", len(lines), info.Mode(), len(before))
		}
		o.ok("rule add --group fleet allow publish fleet/%u", "")
		o.ok("rule add --user device-2 deny connect", "")
		o.ok("user passwd device-3 --keep", "")
		everything := o.ok("user export", "4501 exported")

		second := newSite(s.t, 1, withClusterUsers(s.t)).operator()
		csv := filepath.Join(s.t.TempDir(), "all.csv")
		o.run(0, "does not have the rules of groups", "", "user", "export", csv)
		second.run(0, "4501 created", "", "user", "import", csv)
		second.run(1, "has members in the cluster", everything, "user", "import", "-")
		second.run(0, "4501 unchanged", everything, "user", "import", "-", "--replace")
		if second.ok("user export", "") != everything {
			s.t.Error("the second cluster exports other users")
		}
		for _, s := range []site{s, second.site} {
			s.expectLogin(true, "=ann", "chosen", "a")
			s.expectLogin(true, "device-1", rotated, "a")
			for _, i := range []int{0, 3, 2500, 3999, 4498} {
				user, secret, _ := strings.Cut(lines[i], ",")
				s.expectLogin(true, user, secret, "a")
			}
		}
	})
}

// losingRequest fails one request before it reaches the node.
type losingRequest struct {
	http.RoundTripper
	countdown int
}

func (l *losingRequest) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.countdown--; l.countdown == 0 {
		return &http.Response{StatusCode: http.StatusForbidden, Body: http.NoBody}, nil
	}
	return l.RoundTripper.RoundTrip(r)
}

// TestUnfinishedImportKeepsItsSecrets: secrets that are on disk but not in the cluster serve that cluster once, and no other.
func TestUnfinishedImportKeepsItsSecrets(t *testing.T) {
	onSite(t, 1, withClusterUsers(t), func(s site) {
		o, other := s.operator(), newSite(s.t, 1, withClusterUsers(s.t)).operator()
		s.t.Chdir(filepath.Dir(scratchFile(s.t, "fleet.csv", "user\npress\n")))
		args := []string{"user", "import", "fleet.csv"}
		operator{s, &http.Client{Transport: &losingRequest{o.client.Transport, 3}}}.run(1, "stopped after 0 of 1 users", "", args...)
		written, err := os.ReadFile("fleet.secrets.csv")
		s.must(err)
		secret := strings.TrimSpace(strings.TrimPrefix(string(written), "user,secret\npress,"))
		s.expectLogin(false, "press", secret, "a")

		other.run(1, "unfinished import into another cluster", "", args...)
		o.run(0, "1 created", "", args...)
		s.expectLogin(true, "press", secret, "a")
		if files, _ := filepath.Glob("fleet.secrets*"); len(files) != 1 {
			s.t.Errorf("the finished import has left %q", files)
		}
		other.run(1, "left over", "", args...)
	})
}

// post sends a request to the first node's API, and returns the answer, whatever its status.
func (s site) post(path string, body any) []byte {
	data, err := json.Marshal(body)
	s.must(err)
	r, err := s.HTTPClient().Post("http://"+s.Process(0).HTTPAddr()+"/api/v1/"+path, "application/json", bytes.NewReader(data))
	s.must(err)
	defer r.Body.Close()
	answer, err := io.ReadAll(r.Body)
	s.must(err)
	return answer
}

// TestUserChangesAreAudited: the audit log has changes and exports, and no log has a password, secret or hash.
func TestUserChangesAreAudited(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	onSite(t, 1, "--shards=1 --log-level=debug --http-audit-file="+file, func(s site) {
		const password = "a chosen password"
		var added types.UserResult
		answer := s.post("users", types.NewUser{Name: "ann"})
		s.must(json.Unmarshal(answer, &added))
		_, hash := auth.NewSecret()
		s.post("user/secret", types.NewSecret{Name: "ann", Password: password})
		s.post("users", types.NewUser{Name: "bad", Hash: password})
		s.post("users/import", types.Import{Users: []types.UserRecord{{Name: "bob", Hashes: []string{hash}}}})
		s.post("rules/add", types.NewRule{User: "bob", Rule: types.Rule{Deny: []string{"connect"}}})
		if _, export := s.Process(0).Get("/api/v1/users/export"); !strings.Contains(export, hash) {
			s.t.Errorf("the export lacks a hash: %s", export)
		}
		audit, err := os.ReadFile(file)
		s.must(err)
		for _, want := range []string{`"user":"ann"`, `"secret_ids":[2]`, `"user":"bad"`, `"created":1`, `{deny: [connect]}`, `"exported":2`} {
			if !bytes.Contains(audit, []byte(want)) {
				s.t.Errorf("no %s in the audit log:\n%s", want, audit)
			}
		}
		for _, secret := range []string{added.Secret, password, hash, "$argon2id$v="} {
			if strings.Contains(string(audit)+s.Process(0).Log.String(), secret) {
				s.t.Errorf("a log has %q", secret)
			}
		}
	})
}
