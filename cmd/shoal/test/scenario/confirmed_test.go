package scenario_test

import (
	"bytes"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// previewBound runs a command that previews a deletion, and returns the flag that it advises.
func previewBound(t *testing.T, p *node, line string) string {
	t.Helper()
	var notes bytes.Buffer
	root := rootCommand()
	root.SetErr(&notes)
	out, err := clitest.Run(p.Context(), root, nil, append(strings.Fields(line), fmt.Sprint("--http-addr=127.0.0.1:", servertest.HTTPPort))...)
	said := fmt.Sprint(out, notes.String(), err)
	m := regexp.MustCompile(`--bound (\S+) to take`).FindStringSubmatch(said)
	if m == nil {
		t.Fatalf("%s advises no bound: %s", line, said)
	}
	return "--bound=" + m[1]
}

func TestQueueCommandsKeepToTheirBound(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 1, 10)
		p := b.node()
		cut, skip := previewBound(t, p, "queue cut app --older-than=0s"), previewBound(t, p, "queue skip app --oldest")
		time.Sleep(time.Minute)
		b.publish("t", 20)
		expectOutput(t, p, "oldest", "session", "show", "app")
		expectFailure(t, p, "is empty", "queue", "cut", "app", "--older-than=0s", "--force", "--bound=")
		expectFailure(t, p, "of the same request", "queue", "cut", "app", "--older-than=0s", "--force", skip)
		expectFailure(t, p, "not for a dry run", "queue", "skip", "app", "--oldest", skip)
		expectFailure(t, p, "has changed", "queue", "cut", "app", "--older-than=0s", "--force", strings.Replace(cut, ".10.", ".9.", 1))
		expectOutput(t, p, "deleted 10 messages", "queue", "cut", "app", "--older-than=0s", "--force", cut)
		expectFailure(t, p, "has changed", "queue", "skip", "app", "--oldest", "--force", skip)
		expectOutput(t, p, "; 19 left", "queue", "skip", "app", "--oldest", "--force", previewBound(t, p, "queue skip app --oldest"))
	})
}

func TestBulkDeletesKeepToTheirBound(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := new(pickyTable).startNode(t)
		meter := newMeter(p, "bad/a", 8)
		meter.publishSlowly(3, 3)
		time.Sleep(time.Minute)
		bound := previewBound(t, p, "connector discard db --all --dry-run")
		meter.publishSlowly(2, 2)
		time.Sleep(time.Minute)
		expectFailure(t, p, "removed and added again", "connector", "discard", "db", "--all", "--bound=ffffffff.3")
		expectOutput(t, p, "3 deleted", "connector", "discard", "db", "--all", bound)
		expectOutput(t, p, "2 would be deleted", "connector", "discard", "db", "--all", "--dry-run")

		const preview = "session delete --prefix=old- --dry-run"
		leaveSubscribed(p, "old-1", "t")
		bound = previewBound(t, p, preview)
		leaveSubscribed(p, "old-2", "t")
		expectFailure(t, p, "nothing was deleted", "session", "delete", "--prefix=old-", bound)
		expectOutput(t, p, "2 deleted", "session", "delete", "--prefix=old-", previewBound(t, p, preview))
	})
}

// TestChangesNeedThePresentRevision makes two changes with the revision from before the first.
func TestChangesNeedThePresentRevision(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := newBacklog(t, 1, 1).node()
		api := describe(t, p)
		for path, body := range map[string]string{"users": `{"name": "x"}`, "tenants": `{"name": "x"}`, "histories": `{"name": "x", "topics": ["h/#"]}`} {
			api.ask(http.StatusOK, "POST", "/api/v1/"+path, body, nil)
		}
		for _, c := range []struct{ read, write, fields string }{
			{"user?name=x", "user/change", `"name": "x", "description": "%d"`},
			{"tenant?name=x", "tenant/change", `"name": "x", "limits": {"max_sessions": %d}`},
			{"history?name=x", "history/change", `"name": "x", "max_age_seconds": %d`},
			{"session?client=app", "sessions/limit", `"client": "app", "max_queued_messages": %d`},
		} {
			_, body := p.Get("/api/v1/" + c.read)
			revision := regexp.MustCompile(`"revision": "\w+"`).FindString(body)
			for i, want := range []int{http.StatusOK, http.StatusConflict} {
				api.ask(want, "POST", "/api/v1/"+c.write, "{"+revision+", "+fmt.Sprintf(c.fields, 7000+i)+"}", nil)
			}
		}
	})
}
