package scenario_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// neighbours is a cluster in which the tenants acme and beta and the operator use the same topics and Client Identifiers. All that
// only one of them has contains its marker: mine for acme, and beta or oprt for the others.
type neighbours struct {
	*servertest.Cluster
	t              *testing.T
	operator, acme *described
	secret         string // of acme's user wall
}

var markersByTenant = map[string]string{"acme": "mine", "beta": "beta", "": "oprt"}

func (n *neighbours) changeUser(name string, edit func(*shoalpb.User)) {
	must(n.Process(0).Node().ChangeUsers(n.t.Context(), func(all *directory.Users) ([]*shoalpb.UserChange, error) {
		u := all.Find(name).Decode()
		edit(u)
		return []*shoalpb.UserChange{{Name: name, User: u}}, nil
	}))
}

func (n *neighbours) changeTenant(name string, edit func(*shoalpb.StoredTenant)) {
	must(n.Process(0).Node().ChangeUsers(n.t.Context(), func(all *directory.Users) ([]*shoalpb.UserChange, error) {
		stored := proto.CloneOf(all.Tenant(name).Stored)
		edit(stored)
		return []*shoalpb.UserChange{{Tenant: stored}}, nil
	}))
}

func (n *neighbours) connect(node int, user, client string, options ...mqtttest.Option) *mqtttest.Client {
	c := n.Process(node).Dial(packet.V5)
	c.Connect(append(options, servertest.LoginAs(user), mqtttest.ID(client))...)
	return c
}

func retainJSON(c *mqtttest.Client, topic, payload string) {
	c.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 1, PacketID: c.NextID(), Retain: true})
	mqtttest.Expect[*packet.Ack](c)
}

func startNeighbours(t *testing.T) *neighbours {
	c := newCluster(t, 3, "--shards=2", "--http-token-file="+tempFile(t, adminToken), "--http-protect-metrics",
		passwordFlag(t, "mine-user", "beta-user", "oprt-user"), "--acl-file="+tempFile(t, "pattern deny secret/#\npattern readwrite #\npattern readwrite $x/#\npattern read $history/#\n"))
	startAll(c)
	n := &neighbours{Cluster: c, t: t, operator: describeWith(t, c.Process(0), adminToken)}
	for _, h := range []string{`"all", "topics": ["+/ovens/#", "ovens/#", "oprt/#"]`, `"beta-log", "topics": ["beta/#"]`} {
		n.operator.ask(200, "POST", "/api/v1/histories", `{"name": `+h+`}`, nil)
	}
	n.operator.ask(200, "GET", "/api/v1/topics", "", nil) // so that the nodes count
	n.operator.ask(200, "POST", "/api/v1/publish", `{"topic": "acme/ovens/1", "payload": "{\"oprt-before\": 1}"}`, nil)
	n.operator.ask(200, "POST", "/api/v1/publish", `{"topic": "acme/ovens/oprt-before", "payload": "1"}`, nil)
	time.Sleep(2 * time.Second)
	c.AddTenants("acme", "beta")
	n.secret = n.operator.addWithRole("wall", "admin")
	n.changeUser("wall", func(u *shoalpb.User) { u.Tenant = "acme" })

	for tenant, mark := range markersByTenant {
		for _, user := range []string{mark + "-user", mark + "-unused"} {
			n.operator.ask(200, "POST", "/api/v1/users", fmt.Sprintf(`{"name": %q, "description": "%s hall"}`, user, mark), nil)
			n.changeUser(user, func(u *shoalpb.User) { u.Tenant = tenant })
		}
		for _, client := range []string{"app", "app-" + mark} {
			app := n.connect(1, mark+"-user", client, mqtttest.Expiry(3600))
			for _, filter := range []string{"ovens/#", "$share/g/jobs", mark + "/#"} {
				app.Subscribe(filter, 1)
			}
			app.Disconnect()
		}
		n.connect(2, mark+"-user", "live").Subscribe("idle/"+mark, 0)
	}
	for _, mark := range markersByTenant {
		plc := n.connect(2, mark+"-user", "plc", func(p *packet.Connect) { p.Will = &packet.Will{Topic: "gone/" + mark} })
		for _, topic := range []string{"ovens/1", "ovens/" + mark, "jobs", "$x/" + mark, "secret/" + mark} {
			retainJSON(plc, topic, fmt.Sprintf(`{"temp": 21, %q: 1}`, mark))
		}
		wrong := n.Process(1).Dial(packet.V5)
		wrong.TryConnect(mqtttest.ID("wrong-"+mark), func(p *packet.Connect) { p.HasUsername, p.Username = true, mark+"-user" })
	}
	service := n.connect(0, "oprt-user", "oprt-service")
	service.Subscribe("acme/unheard", 0)
	for _, topic := range []string{"acme", "acme/", "acme/$oprt", "acme/ovens/2"} {
		payload := `{"oprt": 1}`
		if topic == "acme/ovens/2" { // a message for the tenant
			payload = `{"temp": 5}`
		}
		retainJSON(service, topic, payload)
	}
	time.Sleep(10 * time.Second)
	// A row's description needs the login at another node, which this one fetches for a list, and otherwise only every 30 s.
	n.operator.ask(200, "GET", "/api/v1/devices", "", nil)
	n.acme = n.operator.logIn(200, "wall", n.secret, true)
	return n
}

// answersForTenants has the routes that the user of a tenant may use, each with requests and what their answers must match.
var answersForTenants = map[string]map[string]string{
	"GET login":              {"": `"role":"read".*"tenant":"acme"`},
	"GET openapi.json":       {},
	"POST login":             {},
	"POST logout":            {},
	"GET readings/view":      {"": `"link":""`},
	"GET clients":            {"": `"client":"plc".*"user":"mine-user"`},
	"GET sessions":           {"prefix=app-": `^{"items":\[{"client":"app-mine"[^}]*"queued":\d[^}]*}\]}$`},
	"GET session":            {"client=app": `"client":"app".*"filter":"\$share/g/jobs".*"filter":"mine/#".*"filter":"ovens/#"`},
	"GET subscriptions":      {"filter_prefix=idle": `^{"items":\[{"client":"live","filter":"idle/mine"[^}]*}\]}$`},
	"GET queue":              {"client=app&filter=ovens/1": `"topic":"ovens/1","publisher":"plc".*mine`},
	"GET devices":            {"client=plc": `"description":"mine hall".*"will_topic":"gone/mine".*"denied_topic":"secret/mine"`, "user=mine-unused": `never_connected`, "count=true&connected=true": `"devices":2,`},
	"GET topics":             {"branch=ovens/": `"name":"ovens/1".*mine.*"total":{"topics":3,"retained":3,`, "": `"name":"\$x/mine".*"name":"jobs".*"name":"ovens/"`},
	"GET topic/messages":     {"topic=ovens/1": `"publisher":"plc"`},
	"GET retained":           {"filter=ovens/%2B": `"topic":"ovens/mine"`, "filter=$x/%23": `"topic":"\$x/mine"`},
	"GET retained/message":   {"topic=ovens/1": `"topic":"ovens/1".*"publisher":"plc".*mine`, "topic=ovens/2": `"age_seconds":\d+,"payload"`},
	"POST retained/previews": {`{"topics": ["ovens/1", "beta/ovens/1", "$tenant/beta/$x/beta"]}`: `"topic":"ovens/1","preview":"[^}]*mine`},
	"GET histories":          {"": `^{"items":\[{"name":"all","topics":\["ovens/#"\],"shard":"","node":"","messages":0,"bytes":0,[^}]*}\]}$`},
	"GET history":            {"name=all": `"topics":\["ovens/#"\]`},
	"GET history/messages":   {"name=all": `"topic":"ovens/1","publisher":"plc".*"topic":"ovens/mine".*"topic":"ovens/2","qos"`},
	"GET history/samples":    {"name=all&field=temp": `"topic":"ovens/1","values":.*"topic":"ovens/mine"`},
	"GET history/stats":      {"name=all&field=temp&interval=1h": `"topic":"ovens/1","start":"[^"]*","count":1,.*"topic":"ovens/mine"[^}]*}\]}$`},
	"GET readings": {
		"":              `"topic":"ovens/1".*"publisher":"plc","description":"mine hall".*"topics":3,.*"histories":\["all"\]`,
		"group_level=1": `"topic":"ovens",.*"field":"1.temp","topic":"ovens/1"`,
		`limits={"temp":{"max":10}}&window=1m&only=outside`: `"topics":3,"stale":0,"outside":2,`,
	},
	"GET readings/metrics": {"": `shoal_reading_value{topic="ovens/1",field="mine"} 1`},
	"GET explain": {
		"client=app&topic=ovens/1":  `"client":"app","topic":"ovens/1","reason":"waits_for_client".*may receive \\"ovens/1\\"`,
		"client=app&topic=secret/x": `may not receive \\"secret/x\\"`,
		"client=plc":                `"reason":"publisher_denied".*secret/mine`,
		"topic=ovens/2":             `"reason":"published".*subscribers include \\"app\\" and \\"app-mine\\"`,
		"topic=unheard":             `"reason":"(no_subscription|not_published)".*No subscription matches it`,
	},
}

// probes are values for parameters that name, or look like, what others have. Markers are only in those that an answer may repeat.
var probes = map[string][]string{
	"client":        {"app", "plc", "live", "ap", "app-beta", "wrong-beta", "oprt-service", "$tenant/beta/plc", "../beta/plc", "$connector/x"},
	"prefix":        {"app", "$", "$tenant/", "$tenant/beta/"},
	"user":          {"mine-user", "beta-user", "oprt-unused"},
	"connector":     {"x"},
	"topic":         {"ovens/1", "ovens/2", "ovens/bet", "ovens/oprt-before", "Ovens/1", "jobs", "/", "$oprt", "beta/ovens/1", "$tenant/beta/$x/beta", "$SYS/broker/uptime", strings.Repeat("/", 127)},
	"filter":        {"#", "+", "+/#", "+/ovens/#", "beta/#", "$tenant/#", "$tenant/beta/#", "$SYS/#", "$share/g/#"},
	"filter_prefix": {"$", "$share/", "beta/"},
	"branch":        {"/", "ovens/", "beta/", "$tenant/", "$tenant/beta/", "$SYS/"},
	"search":        {"e", "/"},
	"exclude":       {"ovens/1"},
	"name":          {"all", "beta-log"},
	"cursor":        {"1:", "2:", "1:-", "1:/", "$", "$1:", "1:beta/", "1:$tenant/beta/", "1:/../beta/", "c:", "c:$tenant/beta/", "u:", "u:a", "beta/"},
	"all":           {"true"},
	"count":         {"true"},
	"readings":      {"true"},
	"limit":         {"1"},
	"group_level":   {"1", "2"},
	"field":         {"temp", "beta", "oprt"},
}

// operationsOf returns the operations of the OpenAPI document, such as "GET session", with the names of their parameters.
func operationsOf(d *described) map[string][]string {
	all := map[string][]string{}
	for path, methods := range d.find([]string{"paths"}).(map[string]any) {
		for method, o := range methods.(map[string]any) {
			var names []string
			list, _ := o.(map[string]any)["parameters"].([]any)
			for _, p := range list {
				name, _ := p.(map[string]any)["name"].(string)
				if ref, ok := p.(map[string]any)["$ref"].(string); ok {
					name = ref[strings.LastIndex(ref, "/")+1:]
				}
				names = append(names, name)
			}
			all[strings.ToUpper(method)+" "+strings.TrimPrefix(path, "/api/v1/")] = names
		}
	}
	return all
}

var betweenJSONTokens = regexp.MustCompile(`\n *|(":) `)

// TestTenantSeesOnlyItsOwn walks every route with the login of a tenant's user. It fails for a route that admits the user and
// is not in answersForTenants.
func TestTenantSeesOnlyItsOwn(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startNeighbours(t)
		foreign := []string{"beta", "oprt", "acme/", "acme:", "$tenant"}
		var sessions report.Page[report.Session]
		n.operator.ask(200, "GET", "/api/v1/clients", "", &sessions)
		for _, s := range sessions.Items {
			if s.User != "mine-user" {
				foreign = append(foreign, s.Address+`"`, s.Address+".")
			}
		}
		// ask fails if an answer has a foreign text that the request has not. It follows all cursors.
		var ask func(method, path string, query url.Values, body string) (status int, text string)
		ask = func(method, path string, query url.Values, body string) (int, string) {
			resp, data := n.acme.send(method, "/api/v1/"+path+"?"+query.Encode(), body)
			text := betweenJSONTokens.ReplaceAllString(string(data), "$1")
			var page struct {
				Next  string
				Items []struct {
					Payload []byte `json:"payload_base64"`
				}
			}
			_ = json.Unmarshal(data, &page) // not every answer is a page
			rest := text + fmt.Sprintf("%s", page.Items)
			for _, values := range query {
				if slices.ContainsFunc(foreign, func(s string) bool { return strings.Contains(values[0], s) }) {
					rest = strings.ReplaceAll(rest, values[0], "")
					for level := range strings.SplitSeq(values[0], "/") { // Explain names levels too
						if path == "explain" && level != "" {
							rest = strings.ReplaceAll(rest, `\"`+level+`\"`, "")
						}
					}
				}
			}
			for _, s := range foreign {
				if strings.Contains(rest, s) && !strings.Contains(body, s) {
					t.Errorf("%s %s?%s has %q: %s", method, path, query.Encode(), s, text)
				}
			}
			if resp.StatusCode >= 500 {
				t.Errorf("%s %s?%s: %s", method, path, query.Encode(), text)
			}
			if page.Next != "" && path != "topic/messages" {
				if page.Next == query.Get("cursor") {
					t.Fatalf("%s?%s leads to itself", path, query.Encode())
				}
				query = maps.Clone(query)
				query.Set("cursor", page.Next)
				_, more := ask(method, path, query, body)
				text += more
			}
			return resp.StatusCode, text
		}

		for operation, params := range operationsOf(n.acme) {
			method, path, _ := strings.Cut(operation, " ")
			answers, isAdmitted := answersForTenants[operation]
			if !isAdmitted {
				for _, query := range []url.Values{{}, {"tenant": {"acme"}}} {
					if status, text := ask(method, path, query, "{}"); status != 403 || !strings.Contains(text, "for the operator") {
						t.Errorf("%s admits a tenant, and this test does not cover it: %d %s", operation, status, text)
					}
				}
			}
			for request, want := range answers {
				query, body := url.Values{}, request
				if method == "GET" {
					query, _ = url.ParseQuery(request)
					body = ""
				}
				if status, text := ask(method, path, query, body); status != 200 || !regexp.MustCompile(want).MatchString(text) {
					t.Errorf("%s %s: %d %s\nwant %s", operation, request, status, text, want)
				}
				if !slices.Contains(params, "tenant") {
					continue
				}
				asked := "/api/v1/" + path + "?" + query.Encode() + "&tenant="
				for _, other := range []string{"beta", "nobody"} {
					n.acme.ask(403, method, asked+other, body, nil)
				}
				n.acme.ask(200, method, asked+"acme", body, nil)
				n.operator.ask(404, method, asked+"nobody", body, nil)
				if _, data := n.operator.send(method, asked+"acme", body); !regexp.MustCompile(want).MatchString(betweenJSONTokens.ReplaceAllString(string(data), "$1")) {
					t.Errorf("the operator's %sacme: %s\nwant %s", asked, data, want)
				}
				for _, name := range params {
					for _, value := range probes[name] {
						ask(method, path, url.Values{name: {value}}, body)
						changed := maps.Clone(query)
						changed.Set(name, value)
						ask(method, path, changed, body)
					}
				}
			}
		}
		n.acme.ask(403, "GET", "/api/v1/status", "", nil)
		if resp, _ := n.acme.send("GET", "/metrics", ""); resp.StatusCode != 403 {
			t.Errorf("/metrics: %s", resp.Status)
		}
		for _, path := range []string{"/livez", "/startupz", "/readyz", "/debug/pprof/", "/api/", "/api/v1/../../metrics"} {
			if _, text := n.acme.send("GET", path, ""); slices.ContainsFunc(foreign, func(s string) bool { return strings.Contains(string(text), s) }) {
				t.Errorf("%s: %s", path, text)
			}
		}

		for path, want := range map[string]int{"retained": 5, "sessions": 4, "subscriptions": 7} { // pages of one item have them all
			query := url.Values{"limit": {"1"}}
			if path == "retained" {
				query.Set("all", "true")
			}
			_, text := ask("GET", path, query, "")
			if got := strings.Count(text, `{"client"`) + strings.Count(text, `{"topic"`); got != want {
				t.Errorf("%s has %d items, want %d: %s", path, got, want, text)
			}
		}
	})
}

func TestLoginEndsWithItsTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startNeighbours(t)
		n.changeTenant("acme", func(s *shoalpb.StoredTenant) { s.Disabled, s.Epoch = true, s.Epoch+1 })
		n.acme.expectRole("")
		n.operator.logIn(401, "wall", n.secret, true)
		n.changeTenant("acme", func(s *shoalpb.StoredTenant) { s.Disabled = false })
		n.acme.expectRole("")

		for _, other := range []string{"beta", ""} {
			login := n.operator.logIn(200, "wall", n.secret, true)
			login.expectRole("read")
			n.changeUser("wall", func(u *shoalpb.User) { u.Tenant = other })
			login.expectRole("")
		}

		n.changeUser("wall", func(u *shoalpb.User) { u.Tenant = "acme" })
		login := n.operator.logIn(200, "wall", n.secret, true)
		n.changeTenant("acme", func(s *shoalpb.StoredTenant) { s.Mountpoint = "" })
		login.expectRole("")
		n.AddTenants("acme")
		login.expectRole("")
	})
}

func TestCommandsInATenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startNeighbours(t)
		token := "--http-token-file=" + tempFile(t, adminToken)
		n.operator.ask(200, "POST", "/api/v1/publish?tenant=acme", `{"topic": "note", "payload": "from the API", "retain": true}`, nil)
		n.operator.ask(400, "DELETE", "/api/v1/sessions?client=app&tenant=", "", nil)
		for client, filter := range map[string]string{"reader": "$history/all/latest/ovens/#", "astray": "$history/beta-log/latest/#"} {
			c := n.connect(0, "mine-user", client, mqtttest.Expiry(3600))
			c.Subscribe(filter, 1)
			c.Disconnect()
		}
		for _, step := range [][2]string{
			{"explain --client reader --topic ovens/1 --tenant acme", `"reader" reads "ovens/1" from history all`},
			{"explain --client $tenant/acme/reader --topic acme/ovens/1", "begin as its subscription does"},
			{"explain --client astray --topic ovens/1 --tenant acme", `no history "beta-log"`},
			{"explain --client $tenant/acme/astray --topic acme/ovens/1", `no history "beta-log"`},
			{"retained show acme/note", "from the API"},
			{"client list --tenant acme", "mine-user"},
			{"client show plc --tenant acme", "secret/mine"},
			{"client ended wrong-mine --tenant acme", "bad user name"},
			{"session show app --tenant acme", "mine/#"},
			{"subscription list live --tenant acme", "idle/mine"},
			{"queue show app --tenant acme", "ovens/mine"},
			{"history read all --tenant acme", "ovens/mine"},
			{"history stats all --field temp --interval 1h --tenant acme", "ovens/mine"},
			{"readings --tenant acme", "ovens/mine"},
			{"explain --client $tenant/acme/app --topic acme/secret/x", `may not receive "acme/secret/x"`},
			{"explain --client $tenant/acme/app --topic acme/ovens/1", `may receive "acme/ovens/1"`},
			{"rule check mine-user subscribe ovens/1 --tenant acme", "llowed"},
			{"rule check mine-user subscribe $history/beta-log/latest/#", "llowed by"},
			{"trace --client plc --for 1s --tenant acme", ""},
			{"session limit app --max-queued-messages 77 --tenant acme", "1 "},
			{"session show $tenant/acme/app", "77"},
			{"queue cut app --older-than 0s --force --tenant acme", "deleted 3"},
			{"session delete --prefix app --tenant acme", "2 deleted"},
			{"client forget app --tenant acme", "1 "},
			{"client kick plc --tenant acme", "1 kicked"},
			{"retained delete # --tenant acme", "5 deleted"},
			{"retained show acme/$oprt", "oprt"},
			{"ban add --client plc --tenant acme", ""},
			{"ban add --client plc --tenant acme", "this replaces a ban"},
			{"ban list", "$tenant/acme/plc"},
			{"ban remove --client plc --tenant acme", ""},
			{"queue show app --tenant beta", "ovens/beta"},
			{"queue show app", "ovens/oprt"},
			{"client list --prefix $tenant/beta/plc", "beta-user"},
		} {
			if out, err := shoal(n.Process(0), append(strings.Fields(step[0]), token)...); err != nil || !strings.Contains(out, step[1]) {
				t.Errorf("%s: %v\n%s\nwant %q", step[0], err, out, step[1])
			}
		}
		for line, want := range map[string]string{
			"session delete app --tenant=":                        "--tenant is empty",
			"session delete app --tenant nobody":                  `no tenant "nobody"`,
			"ban add --address 192.0.2.7 --tenant acme":           "--tenant: works here only together with a client",
			"rule check beta-user connect --tenant acme":          `does not lead to tenant "acme"`,
			"rule check mine-user publish $SYS/x":                 "Only the server",
			"rule check mine-user publish secret/x --tenant acme": "enied",
		} {
			if out, err := shoal(n.Process(0), append(strings.Fields(line), token)...); err == nil || !strings.Contains(out+err.Error(), want) {
				t.Errorf("%s: %v\n%s\nwant %q", line, err, out, want)
			}
		}
	})
}

// TestRulesJudgeATenantsSessionByItsOwnNames: its full queue stays as long as its rules let it read, and the rule's removal is
// noticed.
func TestRulesJudgeATenantsSessionByItsOwnNames(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const writes = "user backend\ntopic write #\n"
		rules := tempFile(t, writes+"pattern read commands/%c\n")
		c := newCluster(t, 1, littleDisk, passwordFlag(t, "device", "backend"), "--acl-file="+rules).Start()
		p := c.Process(0)
		n := &neighbours{Cluster: c, t: t}
		c.AddTenants("acme")
		describe(t, p).ask(200, "POST", "/api/v1/users", `{"name": "device"}`, nil)
		n.changeUser("device", func(u *shoalpb.User) { u.Tenant = "acme" })
		listenTo(p, "commands/plc", 1, append(persistent("plc"), servertest.LoginAs("device"))...).Disconnect()
		newGateway(p, packet.V5, "acme/commands/plc", servertest.LoginAs("backend")).fill(t, 5000)
		time.Sleep(10 * time.Second)
		const released = "nobody can empty it"
		if strings.Contains(p.Log.String(), released) {
			t.Fatal("a readable queue drops messages")
		}
		must(os.WriteFile(rules, []byte(writes), 0o600))
		p.Reload()
		time.Sleep(10 * time.Second)
		expectTexts(t, p.Log.String(), released, "cuts off 1 persistent session", "acme/commands/plc")
	})
}
