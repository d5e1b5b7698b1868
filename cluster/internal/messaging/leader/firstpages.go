package leader

import (
	"context"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
)

// FirstPages is Page with a zero cursor for each filter, but all pages share the two waits for retained
// publishes. If the pages are large or slow to read, it returns only those of the first filters, but at least one.
func (r *Registers) FirstPages(ctx context.Context, filters []string) (pages []session.RetainedPage, err error) {
	if err := r.noteWhile(filters, func() error { return r.settleAll(ctx) }); err != nil {
		return nil, err
	}
	// The size of the messages is unknown, so the steps begin small.
	began, bytes := task.BootTime(), 0
	for step := firstPagesStep; len(pages) < len(filters) && bytes < firstPagesBytes; {
		more, err := r.readFirst(ctx, filters[len(pages):min(len(pages)+step, len(filters))])
		if err != nil {
			return nil, err
		}
		for ; len(more) > 0 && bytes < firstPagesBytes; more = more[1:] {
			pages, bytes = append(pages, more[0]), bytes+bytesOf(more[0].Messages)
		}
		if task.BootTime()-began > firstPagesTime {
			break
		}
		likelyFit := (firstPagesBytes-bytes)/(bytes/len(pages)+1) + 1
		step = min(2*step, firstPagesMaxStep, likelyFit)
	}
	if bytes > 0 {
		if err := r.settleAll(ctx); err != nil {
			return nil, err
		}
	}
	return pages, nil
}

func (r *Registers) settleAll(parent context.Context) error {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	return r.settle(ctx, 0)
}

// readFirst reads the first pages of filters at the same time: of the first filter, and of as many others as
// extraPages allows.
func (r *Registers) readFirst(parent context.Context, filters []string) ([]session.RetainedPage, error) {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	extra := r.extraPages.acquire(len(filters) - 1)
	defer r.extraPages.release(extra)
	pages := make([]session.RetainedPage, 1+extra)
	return pages, task.Parallel(len(pages), func(i int) (err error) {
		p := &pages[i]
		p.Next.Group = shard.AllRegisters
		for err == nil && !p.Next.Done && len(p.Messages) == 0 {
			p.Messages, p.Next, err = r.read(ctx, filters[i], p.Next, retainedPage)
		}
		return err
	})
}

// pageQuota is a semaphore for the pages that sessions read at the same time. Pages are limited because a message may be large.
type pageQuota chan struct{}

// acquire returns how many pages may be read now, up to most. It does not wait. The caller must release them.
func (q pageQuota) acquire(most int) (n int) {
	for ; n < most; n++ {
		select {
		case q <- struct{}{}:
		default:
			return n
		}
	}
	return n
}

func (q pageQuota) release(n int) {
	for range n {
		<-q
	}
}
