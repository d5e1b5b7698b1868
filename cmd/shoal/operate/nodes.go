package operate

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/dialer"
)

// probeTimeout is how long a node of a list may take to say whether it is ready.
const probeTimeout = 2 * time.Second

// chooseNode picks the node to ask if addr is a list: the first that is ready, else the first that answers,
// else the first. It asks for readiness instead of trying the request, because a change must not be sent twice.
func (a *api) chooseNode(ctx context.Context) error {
	if a.chosen != "" || !strings.Contains(a.addr, ",") {
		return nil
	}
	list, answers := strings.Split(strings.ReplaceAll(a.addr, " ", ""), ","), ""
	if slices.Contains(list, "") {
		return a.addrError()
	}
	for _, a.chosen = range list {
		base, client, err := a.target()
		if err != nil {
			a.chosen = ""
			return err
		}
		status := probe(ctx, client, base+"/readyz")
		if status == http.StatusOK {
			return nil
		}
		if status != 0 && answers == "" {
			answers = a.chosen
		}
	}
	if a.chosen = answers; answers == "" {
		a.chosen = list[0]
	}
	return nil
}

// probe returns the status of the answer to a GET, or 0 if there is none.
func probe(parent context.Context, client *http.Client, url string) int {
	ctx, cancel := context.WithTimeout(parent, probeTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0
	}
	resp, err := dialer.HTTP(ctx, client).Do(r)
	if err != nil {
		return 0
	}
	resp.Body.Close()
	return resp.StatusCode
}
