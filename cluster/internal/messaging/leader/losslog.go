package leader

import (
	"context"
	"strings"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// noteFirstLoss passes the first loss of list to runLossLog, unless another one is waiting. It never blocks.
func (l *Lead) noteFirstLoss(list []shard.Lost) {
	if len(list) == 0 {
		return
	}
	select {
	case l.firstLoss <- shard.Lost{Client: list[0].Client, Why: list[0].Why, Limit: list[0].Limit}:
	default:
	}
}

// runLossLog warns that queues of the shard lose messages because of a limit, at most once in warnInterval. It has its own
// goroutine, so that apply never waits for the logger.
func (l *Lead) runLossLog(ctx context.Context) {
	for {
		select {
		case x := <-l.firstLoss:
			l.logLoss(x)
			task.Pause(ctx, warnInterval)
		case <-ctx.Done():
			return
		}
	}
}

func (l *Lead) logLoss(x shard.Lost) {
	log := l.shard.replica.Log()
	rest, isConnector := strings.CutPrefix(x.Client, session.ConnectorPrefix)
	if name, _, isSetAside := strings.Cut(rest, "/"); isConnector && isSetAside {
		log.Warn("a connector drops rejected messages: there is no room to keep them set aside", "connector", name, "limit", string(x.Limit),
			"remedy", "see why they are rejected (shoal connector set-aside "+name+"), and retry or discard them")
		return
	}
	log.Warn("a persistent session loses messages: "+event.Shown(x.Why), "client", x.Client, "limit", string(x.Limit), "remedy", remedy(x.Limit))
}

// runHistoryLossLog warns that histories give way for room, or overtake their readers, at most once in warnInterval.
func (l *Lead) runHistoryLossLog(ctx context.Context) {
	g, known := l.shard.replica, map[string]uint64{}
	task.Every(ctx, forecastInterval, func() {
		warned, removed := false, map[string]uint64{}
		for _, h := range l.histories("") {
			name, now := h.State.Definition.Name, h.State.RemovedForDisk
			if before, isKnown := known[name]; isKnown && now > before {
				warned = true
				g.Log().Warn("a history loses its oldest messages early, because there is no room for them", "history", name, "messages", now-before,
					"filled_by", string(h.Outlook.GetClient().GetName()), "remedy", "see: shoal history show "+name)
			}
			removed[name] = now
		}
		var overtaken string
		g.Read(func(m *Machine) {
			for _, x := range m.RecentLosses(max(g.Clock().Now(), m.Clock())) {
				if x.Cause == string(loss.Overtaken) && x.Client != "" {
					overtaken = x.Client
				}
			}
		})
		if overtaken != "" {
			g.Log().Warn("a reader loses messages: its history has removed them before they were read", "client", overtaken,
				"remedy", "let it connect sooner or read faster, or give the history more room")
		}
		if known = removed; warned || overtaken != "" {
			task.Pause(ctx, warnInterval)
		}
	})
}

// remedy says what an operator can do about a queue that reaches a limit.
func remedy(limit shoalpb.Limit) string {
	switch limit {
	case shoalpb.LimitDisk:
		return "let the client read, cut its queue (shoal queue cut), enlarge the disks, or raise " + string(limit) + " if it is set"
	case shoalpb.LimitFiles:
		return "let the client read, cut its queue (shoal queue cut), or raise " + string(limit) + ": it bounds the number of files, so a larger disk does not help"
	case shoalpb.LimitTotal:
		return "let the client read, delete sessions with long queues (shoal session list), or raise memory-limit or " + string(limit)
	}
	return "let the client read, delete its session, or raise " + string(limit)
}
