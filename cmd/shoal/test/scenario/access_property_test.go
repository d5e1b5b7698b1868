package scenario_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestRuleCheckAgreesWithClients: for random chains, listeners, files, users and rules, a real client gets what rule
// check says, and no login works that it leaves out.
func TestRuleCheckAgreesWithClients(t *testing.T) { compareRuleCheck(t, 0, 8) }

// TestRuleCheckAgreesWithClientsAtLength tries further seeds.
//
//test:long
func TestRuleCheckAgreesWithClientsAtLength(t *testing.T) { compareRuleCheck(t, 8, 60) }

func compareRuleCheck(t *testing.T, firstSeed, endSeed uint64) {
	skipIfShort(t)
	seen := map[string]int{}
	for seed := firstSeed; seed < endSeed; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				w := &accessWorld{k: newCredentials(t), rand: rand.New(rand.NewPCG(seed, 0)), seen: seen}
				w.start()
				for range 10 {
					w.change()
					for range 10 {
						w.compare()
					}
				}
			})
		})
	}
	t.Log(seen)
	if want := 2 * (len(chainParts) + 1); len(seen) != want {
		t.Errorf("the seeds do not have a yes and a no for each login: %v", seen)
	}
}

// accessWorld is a node with a random configuration.
type accessWorld struct {
	k         *credentials
	rand      *rand.Rand
	node      *usersNode
	entrances []entrance // of the listeners l0, l1 and so on
	history   string
	seen      map[string]int // compared answers, by login and result
}

func (w *accessWorld) pick(texts ...string) string { return texts[w.rand.IntN(len(texts))] }

func (w *accessWorld) name() string { return w.pick("ann", "bob", "eve") }

// chain returns the key authentication with some of the parts, or nothing.
func (w *accessWorld) chain(logins ...string) string {
	var parts []string
	for _, i := range w.rand.Perm(len(logins))[:w.rand.IntN(len(logins)+1)] {
		parts = append(parts, strings.Replace(chainParts[logins[i]], "cn", w.pick("cn", "cn, client-id: cn"), 1))
	}
	if parts == nil {
		return ""
	}
	return "authentication: [" + strings.Join(parts, ", ") + "]"
}

func (w *accessWorld) rule() string {
	verdict := w.pick("allow", "allow", "deny")
	condition := w.pick(`"users": ["`+w.name()+`"]`, `"groups": ["g"]`, `"listeners": ["l1"]`, `"clients": ["%u"]`, `"anonymous": true`, `"addresses": ["192.0.2.0/24"]`)
	if w.rand.IntN(8) == 0 {
		return fmt.Sprintf(`{%q: ["connect"], %s}`, verdict, condition)
	}
	actions := w.pick(`["publish"]`, `["publish"], "retain": true`, `["subscribe"]`, `["publish", "subscribe"]`)
	return fmt.Sprintf(`{%q: %s, "topics": [%q]%s}`, verdict, actions, w.pick("#", "a/#", "a/%u", "a/%c", "b"), w.pick("", ", "+condition))
}

func (w *accessWorld) start() {
	rules := fmt.Sprintf("default: %s\nrules: [%s, %s, %s]\n", w.pick("allow", "deny"), w.rule(), w.rule(), w.rule())
	servertest.WriteFiles(w.k.t, w.k.dir, map[string]string{"rules": rules, "acl": "topic read b\nuser ann\ntopic a/#\ntopic deny a/bob\npattern write a/%c\n"})
	file := func() string { return w.pick("", "", "", "acl-file: DIR/acl", "acl-rules: DIR/rules") }
	common := w.chain("cluster", "password file", "SCRAM file", "token")
	config := "allow-anonymous: true\n" + common + "\n" + file() + "\nlisteners:\n"
	for i := range 4 {
		at, own := entrance{port: uint16(2000 + i)}, w.pick("", w.chain(slices.Sorted(maps.Keys(chainParts))...), w.chain("cluster", "certificate", "password file"))
		keys := []string{fmt.Sprintf("- name: l%d\n  addr: 127.0.0.1:%d", i, at.port), own, file(), w.pick("", "limits: {client: {max-topic-levels: 2}}")}
		if own+common != "" {
			keys = append(keys, w.pick("", "allow-anonymous: false"), w.pick("", "", "client-id: username"))
		}
		if strings.Contains(own, "certificate") {
			at.clientCert = w.pick("request", "require")
			keys = append(keys, fmt.Sprintf(tlsSection, at.clientCert))
		}
		config, w.entrances = config+strings.Join(keys, "\n  ")+"\n", append(w.entrances, at)
	}
	w.node, w.history = w.k.start(1, config)[0], rules+config
	w.k.add(w.node, "ann", `"groups": ["g"]`)
	w.k.add(w.node, "eve")
}

// change makes a random change. The cluster refuses some, because a user exists or does not, or a rule would have no effect.
func (w *accessWorld) change() {
	name := w.name()
	addRule := `POST rules/add {` + w.pick("", `"group": "g", `, `"user": "`+name+`", `) + `"rule": ` + w.rule() + `}`
	changeUser := `POST user/change {"name": "` + name + `", ` + w.pick(`"disabled": true`, `"expires": "2001-01-01T00:00:00Z"`, `"disabled": false, "expires": ""`,
		`"groups": ["g"]`, `"client_id": "app"`, `"client_id": "`+w.name()+`"`) + `}`
	request := w.pick(addRule, addRule, addRule, changeUser, changeUser, `POST rules {"default": "`+w.pick("allow", "deny", "auto")+`"}`,
		fmt.Sprintf(`POST users {"name": %q, "hash": %q}`, name, w.k.hash),
		w.pick(`DELETE users?name=`+name+` `, `POST user/secret/remove {"id": 1, "name": "`+name+`"}`, `POST bans {"`+w.pick("user", "client")+`": "`+name+`"}`))
	parts := strings.SplitN(request, " ", 3)
	resp, text := w.node.api.send(parts[0], "/api/v1/"+parts[1], parts[2])
	if !slices.Contains([]int{200, 404, 409}, resp.StatusCode) && !strings.Contains(string(text), "would deny nothing") {
		w.k.t.Fatalf("%s: %s", request, text)
	}
	w.history += request + "\n"
	time.Sleep(time.Second) // a ban takes a moment
}

// compare asks a random question, and tries it with every kind of login.
func (w *accessWorld) compare() {
	i := w.rand.IntN(len(w.entrances))
	at := w.entrances[i]
	q := types.AccessQuestion{User: w.name(), Listener: fmt.Sprint("l", i), Action: w.pick("connect", "publish", "publish", "subscribe"), QoS: 1, Retain: w.rand.IntN(2) == 0}
	q.Client, q.Topic = w.pick(q.User, q.User, w.name(), "app"), w.pick("a/ann", "a/bob", "a/"+q.User, "b", w.pick("a/b/c", "$SYS/a"))
	if q.Action == "subscribe" {
		q.Topic = w.pick("", "$share/g/") + w.pick(q.Topic, "a/+", "#")
	}
	logins := slices.DeleteFunc(slices.Sorted(maps.Keys(chainParts)), func(login string) bool { return login == "certificate" && at.clientCert == "" })
	if at.clientCert != "require" && w.rand.IntN(5) == 0 {
		q.User, logins = "", []string{"anonymous"}
	}
	body, err := json.Marshal(q)
	must(err)
	var answer types.AccessAnswer
	w.node.api.ask(200, "POST", "/api/v1/rules/check", string(body), &answer)
	said := map[string]bool{}
	for _, a := range *answer.Listeners {
		login, _, _ := strings.Cut(a.Login, " "+w.k.dir)
		said[login] = a.Allowed
	}
	isPossible := false
	for _, login := range logins {
		got := w.try(at, login, &q)
		want, isListed := said[login]
		if isPossible = isPossible || got; isListed {
			w.seen[fmt.Sprint(login, " ", got)]++
		} else { // it can only succeed if the listener takes no notice of this proof
			want = got && (said["anonymous"] || at.clientCert == "require" && said["certificate"])
		}
		if got != want {
			w.k.t.Fatalf("%s by %s: the client gets %t, but rule check says %+v\n%s", body, login, got, *answer.Listeners, w.history)
		}
	}
	if answer.Allowed && !isPossible || len(said) == 1 && answer.Allowed != isPossible {
		w.k.t.Fatalf("%s: clients get %t, but rule check says %+v\n%s", body, isPossible, answer, w.history)
	}
}

// try does what a question asks about, and reports whether the broker allows it.
func (w *accessWorld) try(at entrance, login string, q *types.AccessQuestion) bool {
	c, code := w.k.connect(w.node, at, login, q.User, q.Client)
	defer c.Close()
	switch {
	case code.Failed():
		return false
	case q.Action == "publish":
		return isPublished(c, q.Topic, q.Retain)
	case q.Action == "subscribe":
		return !c.SubscribeAll(packet.Subscription{Filter: q.Topic, QoS: packet.QoS1})[0].Failed()
	}
	return true
}
