package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// formsBench is one node and one browser for several tests. Each of them uses names of its own.
type formsBench struct {
	*consolePage
	n       *node
	gateway *mqtttest.Client
}

// TestConsoleChangesWhatWasConfirmed: a form or a confirmation changes what it has shown, whatever happens while it is open.
func TestConsoleChangesWhatWasConfirmed(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 1)
	n := c.nodes[0]
	n.configure("authentication: [{cluster: {}}]\n")
	c.serve()
	n.shoal("history", "add", "plant", "--topic=plant/#")
	b := formsBench{consolePage: openConsole(t, n.http), n: n}
	b.gateway = b.connect("gateway")
	b.cutQueue()
	b.limitSession()
	b.editUser()
	b.editHistory()
	b.readSizes()
	b.pickDevice()
	b.banWithSpace()
	b.changeRetained()
	b.handleDeadLetters()
	b.replaceBan()
	b.cutInFlight()
	b.spareReplacements()
	b.spareConnector()
	b.spareSecrets()
	b.showWhatIsSaved()
	b.editRules() // last, because the first rule locks the gateway out
}

// TestConsoleSaysThatAChangeMayApply: a change that the cluster has not confirmed is not reported as one that has failed.
//
//test:long
func TestConsoleSaysThatAChangeMayApply(t *testing.T) {
	skipIfShort(t)
	const mayApply = "The change may still take effect"
	c := newCluster(t, 3, 1).serve()
	p := openConsole(t, c.nodes[0].http)
	p.visit("#/bans")
	p.click("Ban…")
	p.fill("Identifier, user or address", "thief")
	c.nodes[1].kill()
	c.nodes[2].kill()
	p.click("Ban")
	p.shows("dialog", mayApply)
	p.lacks("dialog", `\n`)

	// The form reads the bans before it writes, and a read that fails has changed nothing.
	c.nodes[0].kill()
	p.click("Ban")
	p.shows("dialog", "the node does not answer")
	p.lacks("dialog", mayApply)
}

// saved clicks a button, and waits until its dialog has closed.
func (b formsBench) saved(button string) {
	b.t.Helper()
	b.click(button)
	b.awaitResult("the dialog closes", `document.querySelector("dialog")?.innerText ?? "closed"`, "closed")
}

// open goes to a page, and waits until it has a text.
func (b formsBench) open(link, text string) {
	b.t.Helper()
	b.visit(link)
	b.shows("main", text)
}

// connect adds a user, and connects a client of that name with a persistent session.
func (b formsBench) connect(name string) *mqtttest.Client {
	var added types.UserResult
	out := b.n.shoal("user", "add", name, "--output=json")
	must(b.t, json.NewDecoder(strings.NewReader(out[strings.Index(out, "{\n"):])).Decode(&added)) // notes surround it
	login := func(c *packet.Connect) {
		c.HasUsername, c.Username, c.HasPassword, c.Password = true, name, true, []byte(added.Secret)
	}
	c := mqtttest.DialTest(b.t, b.n.mqtt, packet.V5)
	c.Connect(mqtttest.ID(name), login, mqtttest.Expiry(3600), mqtttest.KeepAlive(0))
	return c
}

func (b formsBench) publish(topic string, count int) {
	for i := range count {
		b.gateway.Publish(topic, fmt.Sprint(i), 1)
	}
}

func (b formsBench) cutQueue() {
	app := b.connect("app")
	app.Subscribe("orders/#", 1)
	app.Disconnect()
	b.open("#/clients/app", "Offline")
	b.publish("orders/early", 10)
	b.choose("Older than", "now")
	b.click("Cut queue…")
	b.shows("dialog", "This deletes 10 messages")
	b.publish("orders/late", 200)
	b.click("Delete messages")
	b.shows("dialog", "10 messages deleted")
	b.saved("Close")
	b.shows(".tiles", "200")
	b.shows(".tiles", "Oldest message")

	b.click("Skip the oldest…")
	b.shows("dialog", "orders/late")
	b.n.shoal("queue", "skip", "app", "--oldest", "--force")
	b.click("Delete messages")
	b.shows("dialog", "the queue has changed")
	b.saved("Cancel")
	b.click("Skip the oldest…")
	b.click("Delete messages")
	b.shows("dialog", "1 message deleted")
	b.saved("Close")
	b.shows(".tiles", "198")
}

func (b formsBench) cutInFlight() {
	stuck := b.connect("stuck")
	stuck.Subscribe("jobs", 1)
	b.publish("jobs", 1)
	mqtttest.Expect[*packet.Publish](stuck)
	b.open("#/clients/stuck", "not acknowledged")
	b.click("Cut queue…")
	b.shows(".queue", "There is nothing to delete")
	b.choose("Older than", "now")
	b.click("Cut queue…")
	b.shows(".queue", "are in flight")
	if out := b.n.shoal("queue", "cut", "stuck", "--older-than=0s"); !strings.Contains(out, "are in flight") || !strings.Contains(out, "skip --oldest") {
		b.t.Errorf("the command says: %s", out)
	}
	stuck.Disconnect()
	b.n.shoal("session", "delete", "stuck")
}

func (b formsBench) limitSession() {
	b.click("Queue limits…")
	b.fill("Maximum size", "5GB")
	b.look("queue limits")
	b.n.shoal("session", "limit", "app", "--max-queued-messages=777")
	b.saved("Save")
	b.shows(".tiles", "of 777")
	b.shows(".tiles", "of 4.66 GiB")
}

func (b formsBench) editUser() {
	b.n.shoal("user", "add", "plc")
	b.open("#/users/plc", "Secrets")
	b.click("Edit…")
	b.fill("Groups, with commas between them", "presses")
	b.n.shoal("user", "set", "plc", "--client-id=plc-7")
	b.saved("Save")
	b.shows(".facts", "presses")
	b.shows(".facts", "plc-7")

	b.click("Edit…")
	b.fill("Description", "mine")
	b.n.shoal("user", "set", "plc", "--description=theirs")
	b.click("Save")
	b.shows("dialog", `somebody else has meanwhile changed description to "theirs"`)
	b.look("a conflict")
	b.saved("Save mine anyway")
	b.shows(".facts", "mine")

	// The change falls between the form's last read and its write.
	b.click("Edit…")
	b.fill("Description", "too late")
	b.run(`{ const real = fetch; window.fetch = (url, o) => url.includes("user/change") ? new Promise((go) => { window.go = go; window.fetch = real }).then(() => real(url, o)) : real(url, o) }`)
	b.click("Save")
	b.awaitResult("the write", "typeof go", "function")
	b.n.shoal("user", "set", "plc", "--description=in between")
	b.run("go()")
	b.shows("dialog", `somebody else has changed user "plc" meanwhile`)
	b.saved("Cancel")
	b.shows(".facts", "in between")
}

// editRules also takes the button that stands for the flag --group.
func (b formsBench) editRules() {
	b.open("#/rules/presses", "None.")
	b.click("Edit as YAML…")
	b.fill("Rules, as in a rule file", "rules: [{allow: [publish], topics: [mine]}]")
	b.n.shoal("rule", "add", "--group=presses", "allow", "publish", "theirs")
	b.click("Save")
	b.shows("dialog", "somebody else has meanwhile changed rules")
	b.saved("Cancel")
	b.shows("tbody", "theirs")

	b.open("#/users", "plc")
	b.click("Add user…")
	b.fill("Name", "press-2")
	b.click("Add")
	b.shows("dialog", "can neither publish nor subscribe")
	b.lacks("dialog", "--replace")
	b.click("Add it to presses")
	b.shows("dialog", "It is now in group presses")
	b.saved("Close")
	var u types.User
	if must(b.t, b.n.read("/api/v1/user?name=press-2", &u)); fmt.Sprint(u.Groups) != "[presses]" {
		b.t.Errorf("the new user has the groups %q", u.Groups)
	}
}

func (b formsBench) history() (h histories.Status) {
	b.t.Helper()
	must(b.t, b.n.read("/api/v1/history?name=plant", &h))
	return h
}

func (b formsBench) editHistory() {
	b.open("#/histories/plant", "Kept in")
	b.click("Change…")
	b.fill("Maximum age", "3d")
	b.n.shoal("history", "change", "plant", "--topic=plant/#", "--topic=office/#")
	b.saved("Save")
	b.shows(".tiles", "3 d")
	b.shows(".facts", "office/#")
}

// readSizes compares the form with the commands.
func (b formsBench) readSizes() {
	for _, text := range []string{"5GB", "1.5 GiB", "2Gi", "3G", "4.1gb", "2000000k", "3e9", "2_000_000_000 bytes", "512m", "5Gb", "1.500GB", "1,5GB", "5 GBytes"} {
		b.click("Change…")
		b.fill("Maximum size", text)
		want, err := value.Size(text)
		if err != nil {
			b.click("Save")
			b.shows("dialog", "Maximum size: "+text)
			b.saved("Cancel")
			continue
		}
		if b.saved("Save"); b.history().MaxBytes != uint64(want) {
			b.t.Errorf("the form takes %s for %d bytes, the commands for %d", text, b.history().MaxBytes, want)
		}
		b.open("#/histories", "Maximum age") // a new page has the new size at once
		b.open("#/histories/plant", "Kept in")
	}
}

func (b formsBench) pickDevice() {
	const filter = "For the topics of this Topic Filter"
	narrow := func(text string) {
		b.find("the filter", controlOf(filter), fmt.Sprintf(`it.value = %q; it.dispatchEvent(new Event("change"))`, text))
	}
	b.gateway.Publish("plant/gateway", `{"probe":"a","temp":1}`, 1)
	b.click("Device and time…")
	narrow("plant/gateway")
	b.shows("dialog", "1 recent message")
	b.click("Save")
	b.shows("dialog", "There is nothing to save")
	b.find("the member", `document.querySelector('[aria-label="probe is the device"]')`, "it.click()")
	narrow("plant/+")
	b.n.shoal("history", "change", "plant", "--for=plant/+", "--time=ts")
	b.saved("Save")
	b.shows(".facts", "plant/+")
	b.shows(".facts", "device probe, time ts")
}

func (b formsBench) banWithSpace() {
	b.open("#/bans", "Nobody is banned")
	for _, answer := range []string{"s3", "s3␣"} {
		b.click("Ban…")
		b.fill("Identifier, user or address", "s3 ")
		b.click("Ban")
		b.shows("dialog", "s3␣ begins or ends with a space")
		b.saved("Ban " + answer)
	}
	b.awaitResult("the bans", `[...document.querySelectorAll("tbody th")].map((e) => e.innerText).join()`, "s3,s3␣")
}

// refused clicks a button whose dialog is about a thing that has been replaced.
func (b formsBench) refused(button, kind string) {
	b.t.Helper()
	b.refusedFor(button, "replaced this "+kind)
}

// refusedFor clicks a button whose dialog is about a thing that somebody else has changed.
func (b formsBench) refusedFor(button, change string) {
	b.t.Helper()
	b.click(button)
	b.shows("dialog", "somebody else has "+change+" meanwhile")
	b.saved("Cancel")
}

func (b formsBench) replaceBan() {
	b.n.shoal("ban", "add", "--client=thief", "--reason=stolen")
	ask := func() {
		b.click("Ban…")
		b.fill("Identifier, user or address", "thief")
		b.click("Ban")
		b.shows("dialog", "thief is banned already, with no end")
	}
	b.open("#/bans", "stolen")
	ask()
	b.shows("dialog", `"stolen"`)
	b.n.shoal("ban", "add", "--client=thief", "--reason=sold")
	b.refused("Replace that ban", "ban")
	b.shows("tbody", "sold")

	b.click("End the ban of thief")
	b.n.shoal("ban", "add", "--client=thief", "--reason=cloned")
	b.refused("End the ban", "ban")
	b.shows("tbody", "cloned")

	ask()
	b.saved("Replace that ban")
	b.lacks("tbody", "cloned")
	b.shows("tbody", "thief")
	b.click("End the ban of thief")
	b.saved("End the ban")
	b.lacks("tbody", "thief")
}

// spareReplacements removes a thing and adds its name again while a dialog is open.
func (b formsBench) spareReplacements() {
	// A hidden page does not poll. A poll that finds no user would close the dialogs of its rules.
	b.run(`Object.defineProperty(document, "hidden", {value: true, configurable: true}); 0`)
	for _, x := range []struct {
		kind, page, text string
		add, remove      []string
		dialogs          [][2]string
	}{
		{"user", "users", "Secrets", nil, nil, [][2]string{{"Edit…", "Save"}, {"New secret…", "Set the secret"}, {"Disable…", "Disable"}, {"Remove…", "Remove"}, {"Add rule…", "Add"}}},
		{"history", "histories", "Kept in", []string{"--topic=twin/#"}, []string{"--force"}, [][2]string{{"Change…", "Save"}, {"Remove…", "Remove"}}},
		{"tenant", "tenants", "Totals", nil, []string{"--force"}, [][2]string{{"Edit…", "Save"}, {"Disable…", "Disable"}}},
	} {
		add := append([]string{x.kind, "add", "twin"}, x.add...)
		b.n.shoal(add...)
		for _, buttons := range x.dialogs {
			b.open("#/bans", "Operators ban")
			b.open("#/"+x.page+"/twin", x.text)
			b.click(buttons[0])
			b.n.shoal(append([]string{x.kind, "remove", "twin"}, x.remove...)...)
			b.n.shoal(add...)
			b.refused(buttons[1], x.kind)
		}
		b.n.shoal(append([]string{x.kind, "remove", "twin"}, x.remove...)...) // fails if the dialog has removed it
	}

	b.n.shoal("user", "add", "twin")
	b.open("#/users/twin", "Secrets")
	b.click("Edit as YAML…")
	b.fill("Rules, as in a rule file", `rules: [{allow: [publish], topics: ["#"]}]`)
	b.n.shoal("user", "remove", "twin")
	b.n.shoal("user", "add", "twin")
	b.refused("Save", "user")
	b.run(`delete document.hidden; document.dispatchEvent(new Event("visibilitychange"))`)

	b.open("#/retained/door", "open")
	b.click("Delete…")
	b.retain("door", "locked")
	b.refused("Delete", "message")
	b.shows("pre", "locked")
	b.click("Delete…")
	b.saved("Delete")
	b.shows("main", "no retained message")
}

// spareConnector gives a connector's name to another target, which the form would show with the same settings.
func (b formsBench) spareConnector() {
	const keys = "Settings, as in the configuration file"
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer hook.Close()
	add := func(customer string) {
		b.n.shoal("connector", "add", "feed", "--topic=a/#", "--http="+hook.URL+"/"+customer)
	}
	replace := func(customer string) {
		b.n.shoal("connector", "remove", "feed", "--force")
		add(customer)
	}
	open := func(button string) {
		b.open("#/bans", "Operators ban")
		b.open("#/connectors/feed", "a/#")
		b.click(button)
	}
	add("a")
	open("Edit…")
	b.find("the settings", controlOf(keys), `it.value = it.value.replace("a/#", "b/#")`)
	replace("b")
	b.refusedFor("Save", "changed connector feed")
	for _, button := range []string{"Pause", "Remove"} {
		open(button + "…")
		replace(button)
		b.refusedFor(button, "changed or replaced this connector")
	}
	open("Pause…")
	b.saved("Pause")
	b.shows(".tiles", "paused")
	b.n.shoal("connector", "remove", "feed", "--force")
}

func (b formsBench) spareSecrets() {
	const change = "changed the secrets of this user"
	b.n.shoal("user", "add", "meter")
	b.open("#/users/meter", "Secrets")
	b.click("New secret…")
	b.tick("Keep the present secret until I remove it")
	b.n.shoal("user", "passwd", "meter", "--keep")
	b.refusedFor("Set the secret", change)

	b.click("Remove secret 2")
	b.n.shoal("user", "retire", "meter")
	b.refusedFor("Remove", change)
	b.find("one secret", `!document.querySelector('[aria-label="Remove secret 1"]')`, "")
	b.click("Remove secret 2")
	b.shows("dialog", "The user has no other secret")
	b.saved("Cancel")
}

// showWhatIsSaved changes a field that the user has not edited, but that gives the edited one its meaning.
func (b formsBench) showWhatIsSaved() {
	has := func(label, want string) {
		b.t.Helper()
		b.awaitResult(label, controlOf(label)+"?.value", want)
	}
	b.n.shoal("tenant", "add", "acme")
	b.n.shoal("user", "add", "ann", "--tenant=acme")
	b.open("#/users/ann", "acme")
	b.click("Edit…")
	b.find("the role", controlOf("Role in the console"), `it.value = "read"; it.dispatchEvent(new Event("change"))`)
	b.n.shoal("user", "set", "ann", "--tenant=", "--description=theirs")
	b.click("Save")
	b.shows("dialog", "changed tenant to none")
	has("Tenant", "")
	has("Description", "theirs")
	has("Role in the console", "read")
	b.fill("Tenant", "acme") // now an edit, although the form began with it
	b.click("Save")
	b.click("Save mine anyway")
	b.awaitResult("the user", `fetch("/api/v1/user?name=ann").then((r) => r.json()).then((u) => [u.tenant, u.role, u.description].join())`, "acme,read,theirs")
	b.run(`document.querySelector("dialog")?.close()`) // a warning may keep it open

	b.retain("valve", "old")
	b.open("#/retained/valve", "old")
	b.click("Change…")
	b.choose("QoS", "2")
	b.retain("valve", `{"is":"new"}`)
	b.click("Publish")
	b.shows("dialog", "has meanwhile changed payload")
	has("Payload", `{"is":"new"}`)
	has("Payload is", "json")
	b.saved("Save mine anyway")
	b.awaitResult("the message", `fetch("/api/v1/retained/message?topic=valve").then((r) => r.json()).then((m) => m.payload + m.qos)`, `{"is":"new"}2`)

	b.gateway.Publish("plant/gateway", `{"ts":1798400000,"at":1798400000}`, 1)
	b.n.shoal("history", "change", "plant", "--time=ts")
	b.open("#/histories/plant", "Kept in")
	b.click("Device and time…")
	b.find("the zone", controlOf("Time zone"), `it.value = "Asia/Tokyo"; it.dispatchEvent(new Event("change"))`)
	b.n.shoal("history", "change", "plant", "--time=at", "--time-zone=Europe/Berlin")
	b.click("Save")
	b.shows("dialog", `changed time zone to "Europe/Berlin", and time to "at"`)
	b.awaitResult("the time", `document.querySelector('[aria-label="at is the time"]')?.checked`, "true")
	b.saved("Save mine anyway")
	b.shows(".facts", "at, Asia/Tokyo")
}

func (b formsBench) retain(topic, payload string) {
	b.gateway.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 1, PacketID: b.gateway.NextID(), Retain: true})
	mqtttest.Expect[*packet.Ack](b.gateway)
}

func (b formsBench) changeRetained() {
	b.retain("door", "shut")
	const row = `document.querySelector(".row.current .leaf")?.innerText.replace(/\s+/g, " ")`
	b.visit("#/topics?topic=door")
	b.awaitResult("the retained value", row, "door retained shut")
	b.click("Publish here…")
	b.fill("Payload", "ajar")
	b.click("Publish")
	b.shows("dialog", "Published")
	b.saved("Close")
	b.awaitResult("the live value", row, "door ajar has a retained message")

	b.click("Retained message")
	b.click("Change…")
	b.awaitResult("the payload", controlOf("Payload")+"?.value", "shut")
	b.fill("Payload", "open")
	b.look("change a retained message")
	b.saved("Publish")
	b.shows("pre", "open")
}

func (b formsBench) handleDeadLetters() {
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "erp/poison") {
			http.Error(w, "it crashes", http.StatusInternalServerError)
		} else if strings.Contains(string(body), "erp/") {
			http.Error(w, "no such order", http.StatusBadRequest)
		}
	}))
	defer hook.Close()
	b.n.shoal("connector", "add", "erp", "--topic=erp/#", "--http="+hook.URL)
	rows := func(want int) {
		b.t.Helper()
		b.awaitResult("the dead letters", `document.querySelectorAll(".dead-letters tbody tr").length`, fmt.Sprint(want))
	}
	b.open("#/connectors/erp", "running")
	b.gateway.Publish("erp/long", strings.Repeat("long ", 100)+"the end", 1)
	rows(1)
	b.publish("erp/more", 2)
	rows(3)
	b.awaitResult("the time", `/\d{4}, \d\d:\d\d:\d\d/.test(document.querySelector(".dead-letters td").innerText)`, "true")
	b.look("dead letters")
	b.click("Show dead letter 1")
	b.shows("dialog pre", "the end")
	b.look("a dead letter")
	b.saved("Close")
	b.click("Discard dead letter 2")
	b.saved("Discard")
	rows(2)

	b.click("Discard all…")
	b.shows("dialog", "This deletes 2 dead letters")
	b.publish("erp/later", 1)
	rows(3)
	b.saved("Discard")
	rows(1)
	b.shows(".dead-letters", "erp/later")

	b.publish("erp/poison", 1)
	b.click("Set it aside…")
	b.click("Set aside")
	b.shows("dialog", "It is a dead letter now")
	b.saved("Close")
	rows(2)

	b.open("#/clients", "$connector/erp")
	b.shows(".count", "3 sessions")
	b.lacks("main", "set-aside")

	b.open("#/connectors/erp", "Dead letters")
	b.click("Remove…")
	b.click("Remove")
	b.lacks("dialog", "--force")
	b.click("Delete its queued and rejected messages")
	b.shows("main", "There are no connectors")
}
