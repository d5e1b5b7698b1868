package operate

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

func TestCanLose(t *testing.T) {
	t.Parallel()
	answer := report.Loss{Node: "b", Can: true, Effects: []string{"other nodes take over the 2 shards that it leads"}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.String() != "/api/v1/can-lose?node=b" {
			t.Errorf("asked for %s", r.URL)
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	defer s.Close()
	out, err := shoal(t.Context(), nil, "cluster", "can-lose", "b", "--http-addr", s.URL)
	if want := "yes, b can be stopped now\n  other nodes take over the 2 shards that it leads\n"; err != nil || out != want {
		t.Errorf("%v\n%s", err, out)
	}
	answer.Effects = []string{"but it would not start again: no key"} // in the words of release 0.5.0
	out, err = shoal(t.Context(), nil, "cluster", "can-lose", "--restart", "b", "--http-addr", s.URL)
	if want := "no, do not stop b now\n  it would not start again: no key\n"; !clitest.HasCode(err, cli.ExitNo) || out != want {
		t.Errorf("%v\n%s", err, out)
	}
	answer = report.Loss{Node: "b", Reasons: []string{"node c is down"}, Effects: answer.Effects}
	out, err = shoal(t.Context(), nil, "cluster", "can-lose", "b", "--http-addr", s.URL)
	if want := "no, do not stop b now\n  node c is down\n"; !clitest.HasCode(err, cli.ExitNo) || err.Error() != "" || out != want {
		t.Errorf("%v\n%s", err, out)
	}
}
