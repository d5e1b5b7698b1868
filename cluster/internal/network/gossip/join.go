package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// joiner looks for nodes that gossip does not see. Its goroutine is the only one that uses
// it.
type joiner struct {
	targets []string // Config.Join
	port    int      // default port for targets that name none
	list    *memberlist.Memberlist
	table   *table
	log     *slog.Logger
}

// run tries the join targets until stop is done, except addresses that belong to living
// members.
func (j *joiner) run(stop context.Context) {
	if len(j.targets) == 0 {
		return
	}
	delay, last := minJoinDelay, ""
	for {
		failed, err := j.attempt(stop)
		j.table.markJoinTried()
		if stop.Err() != nil {
			return
		}
		// Compare which targets failed, not the errors: their text contains changing ports.
		if now := strings.Join(failed, " "); now != last {
			last = now
			if err != nil {
				j.log.Info("some join addresses are not reachable, retrying", "err", strings.ReplaceAll(err.Error(), "\n", "; "))
			}
		}
		select {
		case <-time.After(delay):
		case <-stop.Done():
			return
		}
		delay = min(2*delay, maxJoinDelay)
	}
}

// attempt resolves each join target and joins those of its addresses that do not belong to
// living members. It returns the targets and addresses that failed, and why.
func (j *joiner) attempt(stop context.Context) (failed []string, err error) {
	tried := j.table.liveAddrs()
	for _, target := range j.targets {
		addrs, lookupErr := lookup(stop, target, j.port)
		if lookupErr != nil {
			failed, err = append(failed, target), errors.Join(err, lookupErr)
		}
		for _, a := range addrs {
			if tried[a] {
				continue
			}
			tried[a] = true
			if _, joinErr := j.list.Join([]string{a}); joinErr != nil {
				if one := errors.Unwrap(joinErr); one != nil {
					joinErr = one // without the list around it
				}
				failed, err = append(failed, a), errors.Join(err, joinErr)
			}
			if stop.Err() != nil {
				return failed, err
			}
		}
	}
	return failed, err
}

// lookup returns the addresses of "host:port", or of "host" with the given port.
func lookup(ctx context.Context, target string, port int) (addrs []string, err error) {
	host, p, err := net.SplitHostPort(target)
	if err != nil {
		host, p = strings.Trim(target, "[]"), strconv.Itoa(port)
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return nil, err
	}
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip.String(), p))
	}
	return addrs, nil
}
