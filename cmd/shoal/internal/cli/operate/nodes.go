package operate

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
)

const (
	// probeTimeout is how long a node of a list may take to say whether it is ready.
	probeTimeout = 2 * time.Second
	// startTimeout is how long a change waits for a ready node. It is more than a new cluster needs.
	startTimeout = 10 * time.Second
)

// awaitNode is chooseNode for a change, which needs a ready node. It waits for one, so that a command may follow
// the start of the nodes at once. Questions do not wait, because people ask them when nothing is ready.
func (a *apiClient) awaitNode(ctx context.Context) error {
	end := time.Now().Add(startTimeout)
	for first := true; ; first = false {
		if ready, err := a.chooseNode(ctx); ready || err != nil || time.Now().After(end) {
			return err
		}
		if first {
			a.cmd.PrintErrln("waiting for a node to be ready")
		}
		select {
		case <-time.After(a.pollInterval):
			a.chosen = ""
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// chooseNode picks the node to ask if addr is a list: the first that is ready, else the first that answers,
// else the first. It asks for readiness instead of trying the request, because a change must not be sent twice.
// ready is false only if it has asked all, and none is.
func (a *apiClient) chooseNode(ctx context.Context) (ready bool, err error) {
	if a.chosen != "" || !strings.Contains(a.addr, ",") {
		return true, nil
	}
	list, answers := strings.Split(strings.ReplaceAll(a.addr, " ", ""), ","), ""
	if slices.Contains(list, "") {
		return false, a.addrError()
	}
	for _, a.chosen = range list {
		base, client, err := a.target()
		if err != nil {
			a.chosen = ""
			return false, err
		}
		status := probe(ctx, client, base+"/readyz")
		if status == http.StatusOK {
			return true, nil
		}
		if status != 0 && answers == "" {
			answers = a.chosen
		}
	}
	if a.chosen = answers; answers == "" {
		a.chosen = list[0]
	}
	return false, nil
}

// probe returns the status of the answer to a GET, or 0 if there is none.
func probe(parent context.Context, client *http.Client, url string) int {
	ctx, cancel := context.WithTimeout(parent, probeTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0
	}
	resp, err := dial.HTTP(ctx, client).Do(r)
	if err != nil {
		return 0
	}
	resp.Body.Close()
	return resp.StatusCode
}
