package operate

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// lines are events as the API sends them.
const lines = `{"time":"2026-12-21T10:00:00Z","node":"a","kind":"watching"}
{"time":"2026-12-21T10:00:00Z","node":"c","kind":"silent","reason":"the node is down"}
{"time":"2026-12-21T10:00:01.25Z","node":"a","kind":"connect","client":"plc-7","user":"line","address":"10.1.2.3:5000","reason":"new durable session"}
{"time":"2026-12-21T10:00:02Z","node":"shoal-0","kind":"drop","client":"a-client-with-a-long-name","publisher":"plc-7","topic":"line/4","qos":1,"shard":"shard-1","count":3,"reason":"queue full"}
{"time":"2026-12-21T10:00:03Z","node":"a","kind":"missed","count":12}
{"time":"2026-12-21T10:00:04Z","node":"a","kind":"later-kind","client":"plc-7"}
`

func TestTrace(t *testing.T) {
	var asked string
	h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.URL.RawQuery
		io.WriteString(w, lines)
	}))
	defer h.Close()
	out, err := shoal(t.Context(), nil, "trace", "--client=plc-7", "--topic=line/#", "--for=5s", "--http-addr="+h.URL)
	if err != nil {
		t.Fatal(err)
	}
	if want := "client=plc-7&for=5s&topic=line%2F%23"; asked != want {
		t.Errorf("asked for %s, want %s", asked, want)
	}
	for _, want := range []string{
		"  a     watching    -         -\n",
		"  a     connect     plc-7     -         user line, 10.1.2.3:5000, new durable session\n",
		"  shoal-0  drop        a-client-with-a-long-name  line/4    QoS 1, from plc-7, shard-1, 3 times, queue full\n",
		"  a        later-kind  plc-7                      -\n",
		"\n3 events in 0s, on a\n12 events could not be shown, because there were too many at once: select fewer\nnot shown: what happened on c: the node is down\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("printed\n%s\nwithout\n%s", out, want)
		}
	}
	out, err = shoal(t.Context(), nil, "trace", "--client=plc-7", "--count=1", "-o", "json", "--http-addr="+h.URL)
	if want := strings.Join(strings.SplitAfter(lines, "\n")[:3], ""); err != nil || out != want {
		t.Errorf("printed\n%s, %v, want\n%s", out, err, want)
	}
	if _, err = shoal(t.Context(), nil, "trace", "--http-addr="+h.URL); err == nil || !strings.Contains(err.Error(), "want --client, --topic or --address") {
		t.Errorf("without a selection: %v", err)
	}
}
