package operate

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

func TestDrops(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	page := &report.Page[types.Drop]{Items: []types.Drop{
		{Node: "a", Where: "client", Reason: "passed_on", Messages: 7},
		{Node: "a", Where: "client", Reason: "output_full", Messages: 900},
		{Node: "a", Where: "shard-1", Reason: "dropped_oldest", Messages: 5, LastHour: 2},
		{Node: "b", Where: "shard-2", Reason: "dropped_oldest", Messages: 6, LastHour: 1},
		{Node: "b", Where: "cluster", Reason: "of_a_later_version", Messages: 1},
	}}
	if err := writeDrops(&out, page, nil); err != nil {
		t.Fatal(err)
	}
	want := `LAST HOUR  IN ALL  WHERE                  WHY
3          11      in queues of sessions  The queue was full, and the oldest message made room
0          900     on the way to clients  The client read too slowly (QoS 0)
0          1       between nodes          of_a_later_version
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
	out.Reset()
	if writeDrops(&out, &report.Page[types.Drop]{}, nil); out.String() != "No message was lost.\n" {
		t.Errorf("got %s", &out)
	}
}

// TestSilentNodesAreNamed: an answer that lacks what some nodes know says so.
func TestSilentNodesAreNamed(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/v1/cluster" {
			_, _ = io.WriteString(w, `{"members": [{"node": "a", "state": "up"}, {"node": "b", "state": "down"}, {"node": "c", "state": "silent"}]}`)
			return
		}
		_, _ = io.WriteString(w, `{"items": []}`)
	}))
	defer s.Close()
	for _, args := range [][]string{{"cluster", "drops"}, {"client", "ended"}} {
		out, err := shoal(t.Context(), nil, append(args, "--http-addr", s.URL)...)
		if err != nil || !strings.Contains(out, "b, c") || strings.Contains(out, "No message was lost") {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
}

// TestEachReasonOfTheBrokerHasWords: a reason without words is shown as its label.
func TestEachReasonOfTheBrokerHasWords(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../../../broker/internal/delivery/reason.go")
	if err != nil {
		t.Fatal(err)
	}
	reasons := regexp.MustCompile(`"(\w+)"`).FindAllSubmatch(regexp.MustCompile(`var ReasonNames = .*`).Find(text), -1)
	if len(reasons) == 0 {
		t.Fatal("found no reasons")
	}
	for _, m := range reasons {
		if reason := string(m[1]); reason != "passed_on" && dropReasonTexts["client"][reason] == "" {
			t.Errorf("%s has no words", reason)
		}
	}
}

// TestReasonsAsInTheConsole: the console and this package explain each reason with the same
// words.
func TestReasonsAsInTheConsole(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../api/console/web/src/losses.js")
	if err != nil {
		t.Fatal(err)
	}
	there := map[string]int{}
	for _, m := range regexp.MustCompile(`(?m)^    (\w+: ".*"),$`).FindAllStringSubmatch(string(text), -1) {
		there[m[1]]++
	}
	here := map[string]int{}
	for _, reasons := range dropReasonTexts {
		for reason, why := range reasons {
			here[reason+`: "`+why+`"`]++
		}
	}
	for line := range here {
		if here[line] != there[line] {
			t.Errorf("losses.js does not have: %s", line)
		}
	}
	if len(there) != len(here) {
		t.Errorf("losses.js has %d texts, not %d", len(there), len(here))
	}
}
