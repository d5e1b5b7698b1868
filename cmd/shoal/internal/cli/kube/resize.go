package kube

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
)

// This file lowers and raises the number of nodes. It asks them over HTTP, and knows nothing of Kubernetes but the
// names of its pods. It keeps no state: each step follows from what the cluster says. So a job may be killed, repeated,
// or run beside another.

const (
	pollInterval = 2 * time.Second
	// askTimeout is how long a node may take to describe itself. orderTimeout is more than it needs to find the directory's leader.
	askTimeout   = 5 * time.Second
	orderTimeout = 20 * time.Second

	maxAnswerBytes = 16 << 20
)

// ErrAbandoned says that nobody waits for the job any more.
var ErrAbandoned = errors.New("this job was given up, or another has replaced it")

var errNoLeader = errors.New("no node that answers leads the cluster")

// Cluster is the nodes of a StatefulSet. One goroutine uses it.
type Cluster struct {
	// Set is the StatefulSet's name. Its nodes are Set-0, Set-1 and so on.
	Set string
	// Addrs returns the HTTP addresses of the pods that have one, by name. It may fail with ErrAbandoned.
	Addrs func(context.Context) (map[string]string, error)
	// Token is that of the HTTP API.
	Token string
	// Patience is how long an obstacle may last before it counts: a node may be restarting.
	Patience time.Duration
	// Out gets the progress.
	Out io.Writer

	said string
}

// Name returns the name of the pod and node with this number.
func (c *Cluster) Name(ordinal int) string { return fmt.Sprint(c.Set, "-", ordinal) }

// ordinal returns the number of a node's pod, or -1 if it is none of the set.
func (c *Cluster) ordinal(node string) int {
	i, err := strconv.Atoi(strings.TrimPrefix(node, c.Set+"-"))
	if err != nil || c.Name(i) != node {
		return -1
	}
	return i
}

// say prints a line, unless it is the last one again.
func (c *Cluster) say(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); text != c.said {
		c.said = text
		fmt.Fprintln(c.Out, text)
	}
}

// retry calls try until it succeeds, or has failed for Patience.
func (c *Cluster) retry(ctx context.Context, try func() error) error {
	for end := time.Now().Add(c.Patience); ; time.Sleep(pollInterval) {
		if err := try(); err == nil || errors.Is(err, ErrAbandoned) || ctx.Err() != nil || !time.Now().Before(end) {
			return err
		}
	}
}

// refusal is an answer that will be the same the next time.
type refusal struct {
	error
	status int
}

var direct = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

func (c *Cluster) call(parent context.Context, timeout time.Duration, method, addr, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if c.Token != "" {
		r.Header.Set("Authorization", "Bearer "+c.Token)
	}
	answer, err := dial.HTTP(ctx, direct).Do(r)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswerBytes))
	if err != nil || answer.StatusCode == http.StatusOK {
		return text, err
	}
	var p types.Problem
	_ = json.Unmarshal(text, &p) // then the status is all that is known
	if err = errors.New(cmp.Or(p.Detail, answer.Status)); answer.StatusCode < http.StatusInternalServerError {
		err = refusal{err, answer.StatusCode}
	}
	return nil, err
}

// askAll returns the answers of the nodes to a GET, by name. silence is the error of one that gave none.
func (c *Cluster) askAll(ctx context.Context, addrs map[string]string, path string) (answers map[string][]byte, silence error) {
	answers = map[string][]byte{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for node, addr := range addrs {
		asking.Go(func() {
			text, err := c.call(ctx, askTimeout, http.MethodGet, addr, path, nil)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silence = fmt.Errorf("%s: %w", node, err)
			} else {
				answers[node] = text
			}
		})
	}
	asking.Wait()
	return answers, silence
}

var (
	leaderMetric   = lazyregexp.New(`(?m)^shoal_raft_leader\{group="directory"\} 1$`)
	followerMetric = lazyregexp.New(`(?m)^shoal_raft_follower_lag_entries\{group="directory",node="([^"]+)"\}`)
)

// Members returns the names of all members, also those that are down. It reads them from the metrics of the
// directory's leader, which need no token unless the operator wants that.
func (c *Cluster) Members(ctx context.Context) (members []string, err error) {
	err = c.retry(ctx, func() error {
		addrs, err := c.Addrs(ctx)
		if err != nil {
			return err
		}
		pages, silence := c.askAll(ctx, addrs, "/metrics")
		for node, page := range pages {
			if leaderMetric.Match(page) {
				members = append(members, node)
				for _, m := range followerMetric.FindAllSubmatch(page, -1) {
					members = append(members, string(m[1]))
				}
			}
		}
		if len(members) == 0 {
			return noLeader(silence)
		}
		return nil
	})
	slices.Sort(members)
	return slices.Compact(members), err
}

func noLeader(silence error) error {
	if silence == nil {
		return errNoLeader
	}
	return fmt.Errorf("%w (%w)", errNoLeader, silence)
}

// view is what the nodes say at one time.
type view struct {
	// Status is that of the directory's leader, and addr is its address.
	report.Status
	addr     string
	statuses map[string]report.Status
}

func (c *Cluster) look(ctx context.Context) (*view, error) {
	addrs, err := c.Addrs(ctx)
	if err != nil {
		return nil, err
	}
	answers, silence := c.askAll(ctx, addrs, "/api/v1/status")
	v := &view{statuses: map[string]report.Status{}}
	var term uint64
	for node, text := range answers {
		var s report.Status
		if err := json.Unmarshal(text, &s); err != nil {
			return nil, fmt.Errorf("read the status of %s: %w", node, err)
		}
		v.statuses[node] = s
		for _, g := range s.Groups {
			if g.Group == "directory" && g.State == "Leader" && g.Term > term && s.Lease {
				v.Status, v.addr, term = s, addrs[node], g.Term
			}
		}
	}
	if term == 0 {
		return nil, noLeader(silence)
	}
	return v, nil
}

// order gives the cluster a command about a node, and prints the answer.
func (c *Cluster) order(ctx context.Context, v *view, command, node string) error {
	body, err := json.Marshal(types.Operation{Node: node})
	if err != nil {
		return err
	}
	text, err := c.call(ctx, orderTimeout, http.MethodPost, v.addr, "/api/v1/cluster/"+command, body)
	var done types.Operated
	if err == nil {
		err = json.Unmarshal(text, &done)
	}
	if err == nil {
		c.say("%s", done.Text)
	}
	return err
}
