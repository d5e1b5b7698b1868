package scenario_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/tenants"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func (d *described) askTenants() {
	d.ask(200, "POST", "/api/v1/tenants", `{"name": "acme", "limits": {"max_connections": 5}}`, nil)
	d.ask(409, "POST", "/api/v1/tenants", `{"name": "acme"}`, nil)
	d.ask(200, "POST", "/api/v1/tenant/change", `{"name": "acme", "disabled": true}`, nil)
	d.ask(400, "POST", "/api/v1/tenant/change", `{"name": "acme", "limits": {"publish_rate": -1}}`, nil)
	d.ask(200, "GET", "/api/v1/tenants", "", nil)
	d.ask(200, "GET", "/api/v1/metrics/tenants", "", nil)
	d.ask(200, "GET", "/api/v1/tenant?name=acme", "", nil)
	d.ask(200, "POST", "/api/v1/tenant/remove", `{"name": "acme"}`, nil)
	d.ask(404, "GET", "/api/v1/tenant?name=acme", "", nil)
}

// addToTenant adds a user, and returns a function that logs it in.
func (n *usersNode) addToTenant(user, tenant string) func(want packet.Code, client string, options ...mqtttest.Option) *mqtttest.Client {
	secret := n.post("users", fmt.Sprintf(`{"name": %q, "tenant": %q}`, user, tenant))
	return func(want packet.Code, client string, options ...mqtttest.Option) *mqtttest.Client {
		n.t.Helper()
		return n.login(want, user, secret, client, options...)
	}
}

func (n *usersNode) retain(topic string) {
	n.post("publish", fmt.Sprintf(`{"topic": %q, "payload": "on", "qos": 1, "retain": true}`, topic))
}

func TestTenantAddAndChange(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		audit := tempFile(t, "")
		n := startUsersNode(t, t.TempDir(), "http-audit-file: "+audit+"\n")
		n.retain("acme") // the operator's, although acme/# matches it
		n.retain("acme/old")
		n.refuses("", "tenant add acme", "have 1 retained message already")
		n.says("tenant add acme --force --max-connections 200 --publish-rate 0.5 --max-backlog-bytes 2GiB")
		n.refuses("", "tenant add acme --mountpoint other/", "exists already")
		n.refuses("", "tenant add sub --mountpoint acme/sub/", `overlaps "acme/"`)
		n.refuses("", "tenant add beta --mountpoint beta", "--mountpoint")
		n.refuses("", "tenant add a/b", "NAME")
		n.refuses("", "tenant set acme --max-sessions=-1", "--max-sessions")
		n.says("tenant set acme --max-connections 0 --max-sessions 77 --description Anvils")
		n.says("tenant show acme", "Anvils", "77", "0.5", "2GiB", "!200\n")

		plc := n.addToTenant("plc", "acme")
		c := plc(packet.CodeSuccess, "a")
		c.Subscribe("#", packet.QoS0)
		c.ExpectPublish("old", "on")
		n.says("tenant disable acme")
		c.ExpectDisconnect(packet.CodeAdministrativeAction)
		plc(packet.CodeNotAuthorized, "a")
		n.says("tenant list", "disabled", "acme/")
		n.says("tenant enable acme")
		plc(packet.CodeSuccess, "a")
		expectLines(t, string(mustRead(audit)), `"of_tenant":"acme","mountpoint":"acme/","disabled":true,"publish-rate":"0.5"`)
	})
}

func TestUserOfTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		n := startUsersNode(t, dir, "")
		n.says("tenant add acme")
		n.says("tenant add beta")
		n.refuses("", "user add x --tenant acne", `--tenant: there is no tenant "acne"`)
		n.refuses("", "user add x --tenant acme --role operate", "a tenant's user cannot have")
		n.says("user add boss --role admin")
		n.refuses("", "user set boss --tenant acme", "a tenant's user cannot have")

		secret := n.post("users", `{"name": "ann", "tenant": "acme", "role": "read"}`)
		c := n.login(packet.CodeSuccess, "ann", secret, "a")
		n.api.logIn(200, "ann", secret, false)
		n.says("user list --tenant acme", "ann", "!boss")
		n.says("user set ann --tenant beta")
		c.ExpectDisconnect(packet.CodeAdministrativeAction)
		if logins := n.d.Node().Users().Find("ann").Decode().ApiLogins; len(logins) > 0 {
			t.Errorf("%d logins have moved to the other tenant", len(logins))
		}

		export := filepath.Join(dir, "users.csv")
		n.says("user export " + export)
		servertest.WriteFiles(t, dir, map[string]string{"plain.csv": "user,description\nann,Ann\n", "admin.csv": "user,api_role\nann,admin\n", "typo.csv": "user,tenant\nann,acne\n"})
		update := "user import --replace --secrets " + filepath.Join(dir, "secrets.csv") + " " + dir + "/"
		n.says(update + "plain.csv")
		n.says("user show ann", "Ann", "tenant       beta")
		n.refuses("", update+"admin.csv", "a tenant's user cannot have")
		n.refuses("", update+"typo.csv", "there is no tenant")
		n.says("user remove ann")
		n.says(update + "users.csv")
		n.says("user show ann", "tenant       beta")
	})
}

// TestUserLeavesItsRoleInItsTenant: as the operator's user, it would read all tenants.
func TestUserLeavesItsRoleInItsTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		n := startUsersNode(t, dir, "")
		n.says("tenant add acme")
		n.says("tenant add beta")
		n.says("user add ann")
		servertest.WriteFiles(t, dir, map[string]string{"plain.csv": "user,tenant\nann,\n", "role.csv": "user,tenant,api_role\nann,,read\n"})
		update := "user import --replace --secrets " + filepath.Join(dir, "secrets.csv") + " " + dir + "/"
		for _, x := range [][3]string{
			{"user set ann --tenant=", "loses its role", ""},
			{"user set ann --tenant= --role view", "shows all tenants", "view"},
			{"user set ann --tenant beta", "!all tenants", "read"},
			{update + "plain.csv", "loses its role", ""},
			{update + "role.csv", "shows all tenants", "read"},
		} {
			n.says("user set ann --tenant acme --role read")
			n.says(x[0], x[1])
			if role := n.d.Node().Users().Find("ann").Decode().Role; role != x[2] {
				t.Errorf("after %s, the role is %q; want %q", x[0], role, x[2])
			}
		}
	})
}

// TestRemovedTenantLeavesNothing has more users and sessions than a page.
func TestRemovedTenantLeavesNothing(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCheckout(t)
		n := startUsersNode(t, t.TempDir(), "")
		n.says("tenant add acme")
		n.says("tenant add acme2")
		var fleet types.Import
		for i := range 1100 {
			fleet.Users = append(fleet.Users, types.UserRecord{Name: fmt.Sprint("u", i), Tenant: "acme"})
		}
		body, err := json.Marshal(fleet)
		must(err)
		n.post("users/import", string(body))
		plc, neighbour := n.addToTenant("plc", "acme"), n.addToTenant("neighbour", "acme2")
		c.apply(n.d, 0, "limits: {users: {plc: {publish-rate: 5000}}}")
		for i := range 600 {
			plc(packet.CodeSuccess, fmt.Sprint("s", i), mqtttest.Expiry(3600)).Disconnect()
		}
		away := plc(packet.CodeSuccess, "away", mqtttest.Expiry(3600))
		away.Subscribe("state", packet.QoS1)
		away.Disconnect()
		online, other := plc(packet.CodeSuccess, "online"), neighbour(packet.CodeSuccess, "online", mqtttest.Expiry(3600))
		for _, topic := range []string{"state", "$aws/state"} {
			if !isPublished(other, topic, false) {
				t.Fatal(topic, "is refused")
			}
			online.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte("on"), QoS: packet.QoS1, Retain: true, PacketID: online.NextID()})
			mqtttest.Expect[*packet.Ack](online)
		}
		n.retain("acme")
		n.retain("acme2/state")
		n.post("bans", `{"client": "$tenant/acme/thief"}`)
		n.post("bans", `{"client": "$tenant/acme2/thief"}`)

		const contents = "1101 users, 1 connection, 601 persistent sessions, 1 queued message, 2 retained messages"
		n.refuses("", "tenant remove acme", contents)
		n.says("tenant remove acme --force --dry-run", "would be removed", contents)
		online.Ping()
		n.says("tenant remove acme --force", "is removed, with 1101 users")
		online.ExpectDisconnect(packet.CodeAdministrativeAction)
		other.Ping()
		n.says("user list", "neighbour", "!plc", "!u1")
		n.says("retained list --all", "acme ", "acme2/state", "!acme/")
		for _, list := range []string{"session list", "ban list", "client list --all"} {
			n.says(list, "$tenant/acme2/", "!$tenant/acme/")
		}
		if l := n.d.Node().Users().Limits("plc", ""); l != nil {
			t.Errorf("the limits stay: %v", l)
		}
		n.says("tenant add acme")
		n.says("tenant remove acme", "with no users")
	})
}

// slowDeletions lets the deletion of a session take all the time of a request.
type slowDeletions struct{ tenants.Cluster }

func (c slowDeletions) DeleteSession(ctx context.Context, client string) (bool, error) {
	time.Sleep(time.Minute)
	return c.Cluster.DeleteSession(ctx, client)
}

func TestUnfinishedRemovalOfTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		n.says("tenant add acme")
		n.addToTenant("plc", "acme")(packet.CodeSuccess, "a", mqtttest.Expiry(3600)).Disconnect()
		n.retain("acme/state")
		slow := &tenants.Service{Cluster: slowDeletions{n.d.Node()}, Users: &users.Service{Logins: &users.Logins{Cluster: n.d.Node()}}}
		want := types.TenantRemoved{Contents: types.TenantContents{Users: 1, Sessions: 1}}
		if got, err := slow.Remove(t.Context(), types.TenantRemoval{Name: "acme", Force: true}); err != nil || got != want {
			t.Fatalf("the first request: %+v, %v", got, err)
		}
		n.says("tenant list", "removing")
		for _, line := range []string{"tenant add acme", "tenant enable acme", "user add late --tenant acme"} {
			n.refuses("", line, "is being removed")
		}
		n.says("tenant remove acme", "is removed, with 1 retained message")
	})
}

func TestLaterTenantReadsNoEarlierHistory(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		n.says("history add all --topic acme/#")
		var c *mqtttest.Client
		for _, payload := range []string{"earlier", "later"} {
			if c != nil {
				n.says("tenant remove acme --force")
			}
			n.says("tenant add acme")
			c = n.addToTenant("plc", "acme")(packet.CodeSuccess, "a")
			c.Publish("state", payload, packet.QoS1)
		}
		c.Subscribe("$history/all/-1h/state", packet.QoS0)
		c.ExpectPublish("$history/all/-1h/state", "later")
	})
}

func TestHistoryKeepsAllReservedTopicsOfTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		n.says("history add shadows --topic $tenant/#")
		n.says("tenant add acme")
		n.addToTenant("plc", "acme")(packet.CodeSuccess, "a").Publish("$aws/things/1", `{"temp": 21.5}`, packet.QoS1)
		n.says("readings --tenant acme $aws/#", "$aws/things/1", "21.5")
		n.says("readings --tenant acme ovens/#", "no history keeps")
	})
}

// TestRemovalOfTenantGrantsNoRight: the password file has ann too, and would admit her as a client of the operator.
func TestRemovalOfTenantGrantsNoRight(t *testing.T) {
	for _, removal := range []string{"user remove ann", "tenant remove acme --force"} {
		worldtest.Run(t, func(t *testing.T) {
			k := newCredentials(t)
			n := k.start(1, strings.ReplaceAll("authentication: ["+chainParts["password file"]+", "+chainParts["cluster"]+"]", "DIR", k.dir))[0]
			n.says("tenant add acme")
			k.add(n, "ann", `"tenant": "acme"`)
			k.expect(packet.CodeSuccess, n, mainEntrance, "password file", "ann", "a")
			n.says(removal)
			k.expect(packet.CodeNotAuthorized, n, mainEntrance, "password file", "ann", "a")
		})
	}
}

func TestTenantFromToken(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		start := func(claim string) *usersNode {
			return k.start(1, fmt.Sprintf("authentication: [{jwt: {algorithms: [HS256], secret-file: %s/token-key, tenant-claim: %s}}]", k.dir, claim))[0]
		}
		n := start("sub")
		n.says("tenant add ann")
		k.expect(packet.CodeSuccess, n, mainEntrance, "token", "ann", "a")
		n.says("session list", "$tenant/ann/a")
		k.expect(packet.CodeNotAuthorized, n, mainEntrance, "token", "bob", "b")
		k.expect(packet.CodeNotAuthorized, start("org"), mainEntrance, "token", "ann", "a")
	})
}

func TestHealthNamesMissingTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "listeners: [{name: plant, addr: ':1884', tenant: acme}]\n")
		const problem = "Listener plant refuses all clients, because its tenant acme does not exist"
		n.says("health", problem)
		n.says("tenant add acme")
		time.Sleep(time.Minute)
		n.says("health", "!"+problem)
	})
}

func TestApplyTenants(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCheckout(t)
		n := startUsersNode(t, t.TempDir(), "")
		c.write("fleet.csv", "user\nplc\n")
		const defined, table = "tenants:\n  - name: acme\n    mountpoint: customers/acme/\n    max-backlog-bytes: 1GiB\n", "users: [{table: fleet.csv, tenant: acme}]\n"
		expectLines(t, c.apply(n.d, 2, table), `there is no tenant "acme"`)
		expectLines(t, c.apply(n.d, 2, defined+"  - name: customers\n"), `plant.yaml:3: tenant "acme": mountpoint: "customers/acme/" overlaps`)
		n.retain("customers/acme/old")
		expectLines(t, c.apply(n.d, 2, defined+table), "1 retained message already")
		expectLines(t, c.apply(n.d, 0, defined+table, "--force"), "create tenant acme: mountpoint customers/acme/; max-backlog-bytes 1GiB\n", "create user plc: tenant acme\n")
		if got := exportOf(n.d); got != defined+"users:\n  - name: plc\n    tenant: acme\n" {
			t.Errorf("the export is\n%s", got)
		}
		expectLines(t, c.apply(n.d, 3, defined+"users: [{table: fleet.csv}]", "--dry-run"), "change user plc: tenant acme -> (none)", "can reach the topics of all tenants")
		expectLines(t, c.apply(n.d, 2, "tenants: [{name: acme}]"), "cannot change")
		expectLines(t, c.apply(n.d, 2, table, "--prune"), `--prune would remove "acme"`)

		c.apply(n.d, 0, defined+"    disabled: true\n"+table)
		expectLines(t, c.apply(n.d, 0, defined+table), "disabled true -> (none)")
		n.says("tenant disable acme")
		expectLines(t, c.apply(n.d, 0, defined+table), "stays disabled")
		n.says("tenant list", "disabled")

		n.says("user add by-hand --tenant acme")
		expectLines(t, c.apply(n.d, 3, "users: []", "--prune", "--dry-run"), "needs --force", "its removal deletes 2 users, 1 retained message")
		if _, err := shoal(n.d, "apply", c.path("plant.yaml"), "--prune"); err == nil {
			t.Error("--prune has removed the tenant without --force")
		}
		c.apply(n.d, 0, "users: []", "--prune", "--force")
		if got := exportOf(n.d); got != "users: []\n" {
			t.Errorf("the export is\n%s", got)
		}
	})
}

func TestDisabledTenantIsPrunedOnlyWithForce(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c, n := newCheckout(t), startUsersNode(t, t.TempDir(), "")
		c.apply(n.d, 0, "tenants: [{name: acme}, {name: idle, disabled: true}]")
		n.says("tenant disable acme")
		expectLines(t, c.apply(n.d, 2, "users: []", "--prune"), `tenant "acme": an operator has disabled it`)
		expectLines(t, c.apply(n.d, 0, "tenants: [{name: acme}]", "--prune"), "stays disabled", "1 deleted")
		expectLines(t, c.apply(n.d, 0, "users: []", "--prune", "--force"), "without that lock", "1 deleted")
	})
}

func TestBackupHasTenants(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		from, to := startUsersNode(t, t.TempDir(), ""), startUsersNode(t, t.TempDir(), "")
		from.says("tenant add acme --mountpoint customers/acme/ --max-sessions 9")
		secret := from.post("users", `{"name": "plc", "tenant": "acme"}`)
		away := from.login(packet.CodeSuccess, "plc", secret, "away", mqtttest.Expiry(3600))
		away.Subscribe("#", packet.QoS1)
		away.Disconnect()
		from.retain("customers/acme/state")
		file := filepath.Join(t.TempDir(), "backup")
		from.says("backup " + file)
		if c, err := backup.Read(bytes.NewReader(mustRead(file))); err != nil || c.Head.Format <= 2 {
			t.Fatalf("%+v, %v; release 0.8.0 reads formats up to 2, and would give the users to the operator", c, err)
		}
		time.Sleep(time.Minute)
		to.says("restore " + file)
		was, is := from.d.Node().Users().Tenant("acme"), to.d.Node().Users().Tenant("acme")
		if is == nil || is.Stored.String() != was.Stored.String() {
			t.Fatalf("the tenant %v has become %v", was.Stored, is)
		}
		to.login(packet.CodeSuccess, "plc", secret, "away", mqtttest.Resume(), mqtttest.Expiry(3600)).ExpectPublish("state", "on")
	})
}
