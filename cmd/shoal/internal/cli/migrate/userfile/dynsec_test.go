package userfile

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/topic"
)

const exampleDynsec = `{
"defaultACLAccess": {"publishClientSend": false, "publishClientReceive": true, "subscribe": false, "unsubscribe": true},
"clients": [
  {"username": "ann", "textname": "Ann", "clientid": "pump", "disabled": true, "roles": [{"rolename": "own"}], "password": "YWFhYWFhYWFhYWFhYWFhYQ==", "salt": "YQ==", "iterations": 101},
  {"username": "bob", "disabled": "yes"},
  {"username": "eve"}],
"groups": [{"groupname": "a", "roles": [{"rolename": "read"}], "clients": [{"username": "ann"}]}, {"groupname": "b", "clients": [{"username": "ann", "priority": 5}]}],
"anonymousGroup": "a",
"roles": [
  {"rolename": "own", "acls": [{"acltype": "publishClientSend", "topic": "a/#", "allow": true}, {"acltype": "publishClientSend", "topic": "a/b", "priority": 1},
    {"acltype": "publishClientSend", "topic": "u/%u", "allow": true}]},
  {"rolename": "read", "acls": [{"acltype": "subscribePattern", "topic": "a/#", "allow": true}, {"acltype": "unsubscribePattern", "topic": "#"}]}]
}`

func TestDynamicSecurity(t *testing.T) {
	f := mustRead(t, exampleDynsec, Options{})
	ann := f.Users[0]
	got := fmt.Sprintln(ann.Line, ann.Description, ann.ClientID, ann.Disabled, ann.Groups, ann.Hashes, ann.Rules)
	if want := "4 Ann pump true [b a mosquitto-defaults] [$7$101$YQ==$YWFhYWFhYWFhYWFhYWFhYQ==] [{deny: [publish], topics: [a/b]} {allow: [publish], topics: [a/#]}]\n"; got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	if eve := f.Users[1]; eve.NeedsSecret || eve.Hashes != nil || len(f.Refused) != 1 || f.Refused[0].Line != 5 {
		t.Errorf("%+v, refused %v", eve, f.Refused)
	}
	for _, want := range []string{`"u/%u" is left out`, "may always unsubscribe", "has no password"} {
		if !strings.Contains(fmt.Sprint(f.Notes), want) {
			t.Errorf("no note %q in %v", want, f.Notes)
		}
	}
	everybody := f.Lists[len(f.Lists)-1]
	for _, r := range everybody.Rules {
		if !everybody.Everybody || r.Anonymous == nil || !*r.Anonymous {
			t.Errorf("the rule %v of the anonymous group applies to others", r)
		}
	}
}

// model decides as the plugin does, for the user "a" with the Client Identifier "b".
type model struct {
	defaults map[string]bool
	roles    []modelRole // in the order in which they are asked
	isNew    bool        // Mosquitto 2.1
}

type modelRole struct {
	Rolename          string
	AllowWildcardSubs bool
	ACLs              []roleACL // by priority
}

func (m *model) allows(kind, name string) bool {
	for _, r := range m.roles {
		if kind == "subscribe" && !r.AllowWildcardSubs && strings.ContainsAny(name, "+#") {
			return false
		}
		for _, a := range r.ACLs {
			if kind == "subscribe" && a.ACLType == "subscribeLiteral" && a.Topic == name {
				return a.Allow
			}
		}
		for _, a := range r.ACLs {
			if m.isNew {
				a.Topic = strings.NewReplacer("%u", "a", "%c", "b").Replace(a.Topic)
			}
			if strings.TrimSuffix(a.ACLType, "Pattern") == kind && topic.Covers(a.Topic, name) {
				return a.Allow
			}
		}
	}
	return m.defaults[kind]
}

// TestRolesGrantNoMore compares random roles with the model. Shoal never allows more. It allows the
// same, unless there are placeholders or subscriptions that are denied.
func TestRolesGrantNoMore(t *testing.T) {
	names := []string{"a", "b", "c", "a/a", "a/b", "b/a", "b/c", "a/b/c", "$SYS/a"}
	plain := []string{"#", "+", "a", "a/#", "a/+", "a/b", "+/a", "b/#", "+/+/c", "$SYS/#"}
	all := slices.Concat(plain, []string{"%u/#", "+/%c", "%c/%u", "a/%u"})
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if testing.Short() {
		t.Skip("it takes a second")
	}
	for seed := range uint64(1500) {
		rng := rand.New(rand.NewPCG(seed, 1))
		yes := func() bool { return rng.IntN(2) == 0 }
		isExact, filters := yes(), all
		if isExact {
			filters = plain
		}
		m := model{isNew: yes(), defaults: map[string]bool{"publishClientSend": yes(), "publishClientReceive": yes(), "subscribe": yes()}}
		var refs [3][]reference // of the client, and of two groups
		for i := range 4 {
			r := modelRole{Rolename: fmt.Sprint("role", 9-i), AllowWildcardSubs: isExact || rng.IntN(5) > 0}
			for j, f := range rng.Perm(len(filters))[:rng.IntN(4)] {
				kind := []string{"publishClientSend", "publishClientReceive", "subscribeLiteral", "subscribePattern"}[rng.IntN(4)]
				r.ACLs = append(r.ACLs, roleACL{kind, filters[f], -j, yes() || isExact && kind[0] == 's'})
			}
			m.roles, refs[min(i, 2)] = append(m.roles, r), append(refs[min(i, 2)], reference{Rolename: r.Rolename, Priority: new(10 - i)})
		}
		type object = map[string]any
		file := object{"defaultACLAccess": m.defaults, "roles": m.roles, "clients": []object{{"username": "a", "roles": refs[0]}}, "groups": []object{
			{"groupname": "last", "roles": refs[2], "clients": []object{{"username": "a"}}},
			{"groupname": "next", "roles": refs[1], "clients": []object{{"username": "a", "priority": 0}}},
		}}
		if m.isNew {
			file["changeIndex"] = 1
		}
		text, _ := json.Marshal(file)
		may := permissionsOf(t, mustRead(t, string(text), Options{}), path)
		for _, name := range names {
			receives := m.allows("publishClientReceive", name) && slices.ContainsFunc(slices.Concat(all, names), func(f string) bool {
				return topic.MatchOne(f, name) && m.allows("subscribe", f)
			})
			sends := m.allows("publishClientSend", name)
			if got := may.Receive(name); got != receives && (got || isExact) {
				t.Fatalf("seed %d: receive %s: %v\n%s", seed, name, got, text)
			}
			if got := may.Publish(name, 0, false); got != sends && (got || isExact && name[0] != '$') {
				t.Fatalf("seed %d: publish %s: %v\n%s", seed, name, got, text)
			}
		}
	}
}

// permissionsOf joins the lists of the first user as a node does, in a cluster that allows the rest.
func permissionsOf(t *testing.T, f *File, path string) access.Permissions {
	rules := slices.Clone(f.Users[0].Rules)
	for _, group := range f.Users[0].Groups {
		rules = append(rules, f.Lists[slices.IndexFunc(f.Lists, func(l RuleList) bool { return l.Group == group })].Rules...)
	}
	if err := os.WriteFile(path, []byte("default: allow\nrules: "+asJSON(rules)), 0o600); err != nil {
		t.Fatal(err)
	}
	set := acl.NewSet(path, acl.ParseYAML, slog.New(slog.DiscardHandler))
	if err := set.Load(); err != nil {
		t.Fatal(err)
	}
	may, err := set.Permissions(&access.Client{ID: "b", Identity: &access.Identity{Username: "a"}, Peer: &access.Peer{}})
	if err != nil {
		t.Fatal(err)
	}
	return may
}
