package webhook

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// lanes divides parts into lists that may be sent side by side. All parts of a topic are in one of them, in order.
func (e *endpoint) lanes(parts []part) (lanes [][]part) {
	most := e.config.Parallel
	if most > 1 && e.batch == 1 { // topics have no request to share
		most = len(parts)
	}
	laneOf := map[string]int{}
	for _, p := range parts {
		i, ok := laneOf[p.message.Topic]
		if !ok {
			i = len(laneOf) % most
			laneOf[p.message.Topic] = i
		}
		if i == len(lanes) {
			lanes = append(lanes, nil)
		}
		lanes[i] = append(lanes[i], p)
	}
	return lanes
}

// nextRequest returns how many of the parts fit into one request.
func (e *endpoint) nextRequest(parts []part) int {
	n, size := 1, len(parts[0].text)
	for ; n < min(len(parts), e.batch); n++ {
		if size += 1 + len(parts[n].text); size > maxBodyBytes {
			break
		}
	}
	return n
}

// sendAll sends parts. Lanes take turns, and each has one request at a time. After a failure no request begins,
// and those under way are awaited, so that they need no repeat.
func (w *writer) sendAll(ctx context.Context, parts []part) error {
	e := w.endpoint
	lanes := e.lanes(parts)
	errs, ready := make([]error, len(lanes)), make(chan int, len(lanes))
	for i := range lanes {
		ready <- i
	}
	var hasFailed atomic.Bool
	var workers sync.WaitGroup
	for range min(e.config.Parallel, len(lanes)) {
		workers.Go(func() {
			for !hasFailed.Load() {
				select {
				case i := <-ready:
					n := e.nextRequest(lanes[i])
					if errs[i] = w.send(ctx, lanes[i][:n]); errs[i] != nil {
						hasFailed.Store(true)
					} else if lanes[i] = lanes[i][n:]; len(lanes[i]) > 0 {
						ready <- i
					}
				default: // each lane that is left has a worker
					return
				}
			}
		})
	}
	workers.Wait()
	return firstFailure(lanes, errs)
}

// firstFailure returns the error of the lane that has stopped at the oldest message, with the longest wait that
// the server has asked for.
func firstFailure(lanes [][]part, errs []error) error {
	var first target.RetryAfter
	var oldest uint64
	for i, err := range errs {
		if err != nil && (first.Err == nil || lanes[i][0].message.Seq < oldest) {
			first.Err, oldest = err, lanes[i][0].message.Seq
		}
		if asked, ok := errors.AsType[*target.RetryAfter](err); ok {
			first.Wait = max(first.Wait, asked.Wait)
		}
	}
	if first.Wait > 0 {
		return &first
	}
	return first.Err
}
