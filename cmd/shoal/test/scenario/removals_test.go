package scenario_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestOnlyDefaultAllowOpensTheCluster: however the last restriction goes, a user without rules may still do nothing.
func TestOnlyDefaultAllowOpensTheCluster(t *testing.T) {
	for _, c := range []struct{ close, stdin, remove string }{
		{"rule add --user app allow publish t", "", "user remove app"},
		{"rule add --user app allow publish t", "", "user remove --prefix a"},
		{"rule add --user app allow publish t", `{"name": "app", "rules": []}`, "user import - --replace"},
		{"rule add --user app allow publish t", "", "restore DIR/open"},
		{"rule add --group g allow publish t", "", "rule remove --group g 1"},
		{"rule add --group g allow publish t", `{"group": "g", "rules": []}`, "user import - --replace"},
		{"rule add allow publish other", "rules: []", "rule set -"},
		{"rule default deny", "", "rule default auto"},
		{"rule default deny", `{"everybody": true, "rules": []}`, "user import - --replace"},
	} {
		t.Run(c.close+", "+c.remove, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				k := newCredentials(t)
				start := func() *usersNode { return k.start(1, "authentication: [{cluster: {}}]")[0] }
				n := start()
				expect := func(want bool) {
					t.Helper()
					if got := isPublished(k.expect(packet.CodeSuccess, n, mainEntrance, "cluster", "guest", "guest"), "t", false); got != want {
						t.Fatalf("guest may publish: %t", got)
					}
				}
				k.add(n, "app")
				k.add(n, "guest")
				n.says("backup " + filepath.Join(k.dir, "open"))
				if strings.HasPrefix(c.remove, "restore") {
					n = start()
					k.add(n, "app")
				}
				n.says(c.close)
				n.reads(c.stdin, strings.Replace(c.remove, "DIR", k.dir, 1))
				expect(false)
				n.d = restart(t, n.d)
				expect(false)
				n.says("backup " + filepath.Join(k.dir, "closed"))
				n = start()
				n.says("restore " + filepath.Join(k.dir, "closed"))
				expect(false)
				n.says("user groups", "!closed")
				n.says("rule default auto", "no rule allows a topic", "shoal rule default allow")
				n.says("rule default allow", "!no rule allows a topic")
				expect(true)
			})
		})
	}
}

// TestRemovalLeavesTheDefaultOfTheFile: a cluster that stays closed takes nothing away that a rule file allows.
func TestRemovalLeavesTheDefaultOfTheFile(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		servertest.WriteFiles(t, k.dir, map[string]string{"rules": "default: allow\nrules: [{deny: publish, topics: vault}]"})
		n := k.start(1, "authentication: [{cluster: {}}]\nacl-rules: DIR/rules")[0]
		k.add(n, "guest")
		n.says("rule add allow publish other")
		n.says("rule remove 1", "!note")
		n.says("rule check guest publish t", "yes: ")
	})
}

// TestRemovedNameStaysLocked: a password file does not get back a name that the cluster's user has kept from it.
func TestRemovedNameStaysLocked(t *testing.T) {
	for _, c := range []struct{ first, second, lock string }{
		{"password file", "cluster", "user disable ann"},
		{"password file", "cluster", "user set ann --expires 2001-01-01"},
		{"cluster", "password file", "user passwd ann"},
	} {
		t.Run(c.lock, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				k := newCredentials(t)
				config := fmt.Sprintf("authentication: [%s, %s]", chainParts[c.first], chainParts[c.second])
				n := k.start(1, config)[0]
				k.add(n, "ann")
				n.says(c.lock)
				n.says("user remove ann", "stays refused", "!still admits")
				k.expect(packet.CodeNotAuthorized, n, mainEntrance, "password file", "ann", "ann")
				n.says("rule check ann connect", "no: ")
				n.says("backup " + filepath.Join(k.dir, "backup"))
				n = k.start(1, config)[0]
				n.says("restore " + filepath.Join(k.dir, "backup"))
				k.expect(packet.CodeNotAuthorized, n, mainEntrance, "password file", "ann", "ann")

				k.add(n, "ann")
				k.expect(packet.CodeSuccess, n, mainEntrance, c.first, "ann", "ann")
			})
		})
	}
}

// TestNoRemovalGrantsARight: in random sequences of commands, no removal or disabling lets a client do more than before.
// The exceptions are the removal of a deny rule, and of a place in a group that has one.
func TestNoRemovalGrantsARight(t *testing.T) {
	skipIfShort(t)
	judged := map[string]int{}
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				w := &removalWorld{k: newCredentials(t), rand: rand.New(rand.NewPCG(seed, 1))}
				w.start(seed)
				for range 40 {
					if w.rand.IntN(5) < 2 {
						w.run(w.addition())
						continue
					}
					r, before := w.removal(), w.rights()
					if !w.run(r.stdin, r.line) || r.liftsDenial {
						continue
					}
					judged[r.kind]++
					for _, right := range w.rights() {
						if !slices.Contains(before, right) {
							t.Fatalf("the last command has granted %q:\n%s", right, w.history)
						}
					}
				}
			})
		})
	}
	if len(judged) != removalKinds {
		t.Errorf("the seeds lack a kind of removal: %v", judged)
	}
}

// removalWorld is a node with a few users and rules, so that the last one of a kind often goes.
type removalWorld struct {
	k       *credentials
	rand    *rand.Rand
	node    *usersNode
	logins  []string
	history string
}

func (w *removalWorld) pick(texts ...string) string { return texts[w.rand.IntN(len(texts))] }

func (w *removalWorld) start(seed uint64) {
	w.logins = [][]string{{"cluster"}, {"cluster", "password file"}, {"password file", "cluster"}}[seed%3]
	var chain []string
	for _, login := range w.logins {
		chain = append(chain, chainParts[login])
	}
	w.history = "authentication: [" + strings.Join(chain, ", ") + "]\n"
	if seed%4 == 3 {
		servertest.WriteFiles(w.k.t, w.k.dir, map[string]string{"rules": "rules: [{allow: publish, topics: a, groups: g}]"})
		w.history += "acl-rules: DIR/rules\n"
	}
	w.node = w.k.start(1, w.history)[0]
	w.k.add(w.node, "ann", `"groups": ["g"]`)
	w.k.add(w.node, "eve", `"groups": ["g"]`)
}

// run reports whether the command has succeeded. Some name a user or rule that does not exist.
func (w *removalWorld) run(stdin, line string) bool {
	_, err := w.node.run(stdin, strings.Fields(line)...)
	w.history += fmt.Sprintf("%s %s: %v\n", line, stdin, err)
	return err == nil
}

func (w *removalWorld) addition() (stdin, line string) {
	name := w.pick("ann", "eve")
	switch w.rand.IntN(8) {
	case 0, 1:
		return fmt.Sprintf(`{"name": %q, "hashes": [%q], "disabled": false, "expires": null, "groups": ["g"]}`, name, w.k.hash), "user import - --replace"
	case 2:
		return "", "rule default " + w.pick("deny", "deny", "allow")
	}
	rule := w.pick("allow publish a", "allow subscribe #", "allow publish,subscribe %u", "allow connect", "deny publish,subscribe a", "deny connect")
	return "", "rule add " + w.pick("", "--group g ", "--user "+name+" ") + rule
}

type removal struct {
	kind, stdin, line string
	liftsDenial       bool
}

const removalKinds = 9

func (w *removalWorld) removal() removal {
	name := w.pick("ann", "eve")
	owner := w.pick("", "group=g", "user="+name)
	flag := strings.TrimSuffix("--"+owner, "--")
	removals := [removalKinds]removal{
		{"user", "", "user remove " + name, w.denies("user="+name, 1000) || w.denies("group=g", 1000)},
		{"disabling", "", w.pick("user disable "+name, "user set "+name+" --expires 2001-01-01"), false},
		{"secret", "", "user retire " + name + " --id 1", false},
		{"place in a group", "", "user set " + name + " --remove-group g", w.denies("group=g", 1000)},
		{"rule", "", "rule remove 1 " + flag, w.denies(owner, 1)},
		{"list", "rules: []", "rule set - " + flag, w.denies(owner, 1000)},
		{"default", "", "rule default auto", false},
		{"imported list", `{"everybody": true, "rules": []}`, "user import - --replace", w.denies("", 1000)},
		{"columns", `{"name": "` + name + `"}`, "user import - --replace", false},
	}
	r := removals[w.rand.IntN(removalKinds)]
	if resp, _ := w.node.api.send("GET", "/api/v1/user?name="+name, ""); r.kind == "columns" && resp.StatusCode != 200 {
		return removals[0] // the import would add the user
	}
	return r
}

// denies reports whether one of the first rules of a list is a deny rule.
func (w *removalWorld) denies(owner string, first int) bool {
	if resp, _ := w.node.api.send("GET", "/api/v1/rules?"+owner, ""); resp.StatusCode == 404 {
		return false
	}
	var list types.RuleList
	w.node.api.ask(200, "GET", "/api/v1/rules?"+owner, "", &list)
	return slices.ContainsFunc(list.Rules[:min(first, len(list.Rules))], func(r types.Rule) bool { return r.Deny != nil })
}

// rights returns all that real clients can do.
func (w *removalWorld) rights() (all []string) {
	for _, name := range []string{"ann", "eve"} {
		for _, login := range w.logins {
			c, code := w.k.connect(w.node, mainEntrance, login, name, name)
			note := func(allowed bool, action string) {
				if allowed {
					all = append(all, name+" by "+login+": "+action)
				}
			}
			if note(!code.Failed(), "connect"); !code.Failed() {
				for _, topic := range []string{"a", "ann", "other"} {
					note(isPublished(c, topic, false), "publish "+topic)
					note(!c.SubscribeAll(packet.Subscription{Filter: topic})[0].Failed(), "subscribe "+topic)
				}
			}
			c.Close()
		}
	}
	return all
}
