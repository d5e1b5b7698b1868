package scenario_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestRuleThatMatchesNothingIsRefused: no command and no request stores a rule of which config check would warn that it denies nothing.
func TestRuleThatMatchesNothingIsRefused(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		n.post("users", `{"name": "ann"}`)
		for rule, why := range map[string]string{
			`{"deny":["subscribe"],"topics":["a","d/${username}/#"]}`: "write %u",
			`{"deny":["subscribe"],"topics":["vault/*"]}`:             "no wildcard in MQTT",
			`{"deny":["subscribe"],"topics":["$share/g/vault"]}`:      "Shared Subscriptions",
			`{"deny":["publish"],"topics":["hall–7"]}`:                "typographic dash",
			`{"deny":["connect"],"clients":["^test.*"]}`:              "the only wildcard in names",
			`{"deny":["connect"],"users":["${username}"]}`:            "write %u",
			`{"deny":["connect"],"listeners":["mqtts"]}`:              "this node has mqtt",
			`{"allow":["publish"],"topics":["d/${clientid}"]}`:        "write %u",
			`{"allow":["publish"],"topics":["d/*"]}`:                  "no wildcard in MQTT",
		} {
			n.refuses("", "rule add --group g "+rule, why)
			n.refuses("rules: ["+rule+"]", "rule set - --user ann", why)
			n.refuses(`{"name": "ann", "rules": [`+rule+`]}`, "user import - --replace", why)
			n.refuses(`{"group": "g", "rules": [`+rule+`]}`, "user import -", why)
			n.api.ask(400, "POST", "/api/v1/rules", `{"rules": [`+rule+`]}`, nil)
			n.api.ask(400, "POST", "/api/v1/users", `{"name": "bob", "rules": [`+rule+`]}`, nil)
		}
		n.refuses(`{"group": "g", "rules": [{"deny": ["publish"], "topics": ["*"]}]}`, "user import - --dry-run", "no wildcard in MQTT")
		const windows1250 = `[{"deny": ["subscribe"], "topics": ["` + "\xb3\xf3d\x9f" + `/#"]}]`
		n.refuses("rules: "+windows1250, "rule set -", "UTF-8")
		n.refuses(`{"name": "bob", "rules": `+windows1250+`}`, "user import -", "UTF-8")
		n.api.ask(400, "POST", "/api/v1/rules", `{"rules": `+windows1250+`}`, nil)
		n.says("user export", "!deny", "!allow")

		n.says("rule add allow publish hall–7", "typographic dash") // a real topic may have one
		n.reads("# gr\xfcn\nrules: [{deny: publish, topics: ['%u/100%', '%{site}/#'], clients: 'a-*'}]", "rule set -", "!note: rule")
	})
}

// TestImportChangesOnlyItsColumns: whatever the kind of file, what it does not mention stays.
func TestImportChangesOnlyItsColumns(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		n := startUsersNode(t, dir, "")
		const password = "a chosen password"
		n.post("users", `{"name": "plc", "password": "`+password+`", "description": "hall 7", "groups": ["locked", "devices"], "client_id": "plc-7",
			"expires": "2099-01-01T00:00:00Z", "disabled": true, "role": "read", "rules": [{"deny": ["connect"]}]}`)
		export := func() string {
			_, text := n.api.send("GET", "/api/v1/users/export", "")
			return string(text)
		}
		whole := export()
		hashes := regexp.MustCompile(`"hashes":\["(.*?)"\],`)
		hash := hashes.FindStringSubmatch(whole)[1]
		replace := "user import - --replace --secrets " + filepath.Join(dir, "secrets.csv")
		for _, file := range []string{
			"user\nplc\n", "user,groups\nplc,locked;devices\n", "user,password\nplc," + password + "\n", "user,hash\nplc,\n", "plc:" + hash + "\n",
			`[{"user_id": "plc", "password": "` + password + `"}]`, `{"name": "plc"}`,
			hashes.ReplaceAllString(whole, ""), hashes.ReplaceAllString(whole, `"hashes":[],`), hashes.ReplaceAllString(whole, `"hashes":null,`),
		} {
			for _, flags := range []string{"", " --dry-run"} {
				n.reads(file, replace+flags, "0 replaced, 1 unchanged")
			}
			if got := export(); got != whole {
				t.Fatalf("%q has left\n%s of\n%s", file, got, whole)
			}
		}
		n.reads("user\nplc\n", replace+" --group devices", "1 unchanged")
		n.post("users/import", `{"replace": true, "users": [{"name": "plc"}]}`)
		if got := export(); got != whole {
			t.Fatalf("the API has left\n%s of\n%s", got, whole)
		}
		n.says("user passwd plc --keep")
		n.reads("user,password\nplc,"+password+"\n", replace, "1 unchanged")
		n.says("user retire plc --id 2")
		n.reads("user\nplc\n", replace+" --group new", "1 replaced")
		n.says("user show plc", "new,locked,devices")

		for key, column := range map[string]string{
			"description": `""`, "groups": "[]", "client_id": `""`, "expires": "null", "disabled": "false", "api_role": `""`, "rules": "[]",
		} {
			for _, file := range []string{"user," + key + "\nplc,\n", fmt.Sprintf(`{"name": "plc", %q: %s}`, key, column)} {
				n.reads(whole, replace)
				n.reads(file, replace, "1 replaced")
				var want, got map[string]any
				must(json.Unmarshal([]byte(whole), &want))
				must(json.Unmarshal([]byte(export()), &got))
				if delete(want, key); fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("%q has left %v, want %v", file, got, want)
				}
			}
		}
		n.reads(whole, replace) // the loop's last column may have been "disabled"
		n.reads("user,enabled\nplc,yes\n", replace, `enables "plc"`)
		n.reads("user,hash\nplc,none\n", replace, "1 replaced")
		n.says("user show plc", "no secret")

		n.reads("default: deny\nrules: [{deny: publish, topics: vault}]", "rule set -")
		n.reads(`{"everybody": true, "default": "allow"}`, replace)
		n.reads(`{"everybody": true}`, replace)
		n.says("rule list", "default: allow", "vault")
	})
}

// TestLeftOverSecretsAreNotReused: the file of a finished import gives no secret to a user of another cluster, nor to one that was removed.
func TestLeftOverSecretsAreNotReused(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		staging, production := startUsersNode(t, t.TempDir(), ""), startUsersNode(t, t.TempDir(), "")
		servertest.WriteFiles(t, dir, map[string]string{"users.csv": "user\npress\n"})
		line := "user import " + filepath.Join(dir, "users.csv")
		secretOf := func(file string) string {
			data, err := os.ReadFile(filepath.Join(dir, file))
			must(err)
			return strings.TrimSpace(strings.TrimPrefix(string(data), "user,secret\npress,"))
		}
		staging.says(line, "1 created")
		secret := secretOf("users.secrets.csv")
		staging.says(line, "1 unchanged")

		servertest.WriteFiles(t, dir, map[string]string{"users.csv": "user\nanother\npress\n"})
		production.refuses("", line, "another cluster")
		production.refuses("", line+" --dry-run", "another cluster")
		production.says("user list", "!press", "!another")
		production.says(line+" --secrets "+filepath.Join(dir, "production.csv"), "2 created")
		production.login(packet.CodeBadUserNameOrPassword, "press", secret, "press")
		production.says(line, "2 unchanged", "!users.secrets.csv")

		staging.login(packet.CodeSuccess, "press", secretOf("users.secrets.csv"), "press")
		staging.says("user remove press")
		staging.refuses("", line, `"press"`)
		staging.login(packet.CodeBadUserNameOrPassword, "press", secret, "press")
	})
}

// TestRoleNeedsALongPassword: a short password is refused where it can be seen, and never opens the API.
func TestRoleNeedsALongPassword(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		const short, long, why = "ääääääääää1", "twelve signs", "at least 12 characters"
		n.refuses(short, "user add ann --role view --stdin", why)
		n.refuses("user,password,api_role\nann,"+short+",admin\n", "user import -", why)
		n.api.ask(400, "POST", "/api/v1/users", `{"name": "ann", "role": "admin", "password": "`+short+`"}`, nil)

		n.reads(long, "user add ann --role admin --stdin")
		n.refuses(short, "user passwd ann --stdin --keep", why)
		n.refuses("user,password\nann,"+short+"\n", "user import - --replace", why)
		n.api.ask(400, "POST", "/api/v1/user/secret", `{"name": "ann", "password": "`+short+`"}`, nil)
		n.api.logIn(200, "ann", long, false)

		n.reads(short, "user add bob --stdin")
		n.says("user set bob --role admin", why)
		n.api.logIn(401, "bob", short, false)
		n.post("users", fmt.Sprintf(`{"name": "eve", "role": "admin", "hash": %q}`, auth.SecretHash("1")))
		n.api.logIn(401, "eve", "1", false)

		n.says("user add wall")
		n.says("user set wall --role read", "!"+why)
	})
}
