package leader

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// forecast is the result of a measurement. first is the limit that is reached next; zero if no queue grows.
type forecast struct {
	Outlook
	first session.QueueForecast
	// fullIn has the time left of each queue that fills up, by client, and 0 for those that are full.
	fullIn map[string]time.Duration
	// idleFullIn is the same for all idle queues of a kind.
	idleFullIn map[shard.IdleKind]time.Duration
	// autoAway has the queues with the policy auto, and how long their clients are offline. It is nil once the forecast is made.
	autoAway map[string]time.Duration
}

// runForecast measures how fast the queues of the shard grow, and warns the operator before one is full.
func (l *Lead) runForecast(ctx context.Context) {
	var t trends
	var warned, told time.Time
	task.Every(ctx, forecastInterval, func() {
		now := time.Now()
		f, x := l.nextForecast(ctx, &t, now)
		l.forecast.Store(f)
		switch q, log := f.first, l.shard.replica.Log(); {
		case q.Left == 0:
		case q.Left < fullWarningLeadTime:
			if now.Sub(warned) >= warnInterval {
				warned = now
				log.Warn("a queue will be full soon", "client", q.Client, "limit", string(q.Limit), "left", q.Left.Round(time.Second), "remedy", remedy(q.Limit))
			}
		case isOnDisk(q) && x.disk != nil && x.disk.own.FileBytes > 0 && now.Sub(told) >= backlogLogInterval: // files show the compression
			level := slog.LevelInfo
			if told = now; isUrgent(q) {
				level = slog.LevelWarn
			}
			log.Log(ctx, level, "a backlog grows on disk", "client", q.Client, "left", q.Left.Round(time.Minute), "bytes", x.disk.own.FileBytes,
				"max_bytes", x.disk.share.Allowed, "smallest_disk", x.disk.share.Node, "remedy", remedy(q.Limit))
		}
	})
}

// nextForecast does one round. Its cost grows with the active queues, and not with the idle ones: see shard.Survey.
func (l *Lead) nextForecast(ctx context.Context, t *trends, now time.Time) (*forecast, queueLevels) {
	x := l.measureQueues(ctx, t)
	f := t.next(x, now)
	unread := l.readers.measureUnread(ctx)
	f.addUnread(unread, x.queues)
	f.describeStops()
	f.Inherited = x.inherited
	if found := l.controlTopics.Load(); found != nil {
		f.Control = *found
	}
	f.Stalled, f.Unread = rankStandstills(x.standstills, unread)
	return f, x
}

// queueLevels is one measurement of a shard: its queues with a backlog, the entries of all queues, and how many more
// these may get.
type queueLevels struct {
	// queues has only samples of the idle ones. moreFull counts the other idle ones that are full.
	queues      []shard.QueueLevel
	moreFull    int
	standstills []session.Standstill
	used, left  uint64
	// clusterUsed and clusterLeft are the same for all shards. clusterUsed is 0 if it is not known.
	// partLeft is what this shard lacks of its equal part of the limit.
	clusterUsed, clusterLeft, partLeft uint64
	dropping                           map[string]bool // the clients that have lost messages to a limit lately
	// isAtTotal: the limit for all queues has caused such a loss.
	isAtTotal bool
	// countsTails: used includes the records of tails.
	countsTails bool
	disk        *diskLevel        // nil without tails
	room        *capacity.Outlook // nil if it is not known
	// noDisk has the clients whose tails have dropped messages lately for lack of disk, or make publishers wait.
	noDisk map[string]bool
	// blocking has clients whose queues make publishers wait. That begins before a shared limit is reached.
	blocking  map[string]bool
	inherited session.QueueForecasts
	// nowMs is the shard's clock.
	nowMs uint64
}

// measureQueues reads the queues in steps, because messages for the shard wait meanwhile.
func (l *Lead) measureQueues(ctx context.Context, t *trends) (x queueLevels) {
	var own shard.QueueUsage
	var memory capacity.Memory
	var maxByMemory uint64
	x.dropping, x.noDisk, x.blocking = map[string]bool{}, map[string]bool{}, map[string]bool{}
	setAside := map[string]bool{} // these queues have no limits of their own
	l.shard.replica.Read(func(m *Machine) {
		now := max(l.shard.replica.Clock().Now(), m.Clock())
		own, memory, x.nowMs = m.QueueUsage(), memoryOf(m), now
		if own.Used > 0 {
			memory.Owners = m.LargestOwners()
		}
		for client := range m.Inherited() {
			addForecast(&x.inherited, session.QueueForecast{Client: client})
		}
		x.countsTails, maxByMemory = m.Limits().QueuedCountsTails, m.DiskUsage().MaxByMemory
		for _, client := range m.StoppingClients() {
			x.noDisk[client], x.blocking[client] = !x.countsTails, true
		}
		for _, loss := range m.RecentLosses(now) {
			switch shoalpb.Limit(loss.Cause) {
			case shoalpb.LimitMessages, shoalpb.LimitBytes:
				x.dropping[loss.Client] = true
			case shoalpb.LimitTotal:
				x.dropping[loss.Client], x.isAtTotal = true, true
			case shoalpb.LimitDisk, shoalpb.LimitFiles:
				x.dropping[loss.Client], x.noDisk[loss.Client] = true, true
			}
		}
		for _, c := range m.Connectors(now) {
			setAside[c.State.SetAside] = true
		}
	})
	x.room = l.diskOutlook.Load()
	if space := Space(l.shard.replica); x.room != nil && space.Used > 0 {
		x.disk = &diskLevel{share: x.room, own: space, maxByMemory: maxByMemory}
	}
	level := func(q shard.QueueLevel) {
		if !setAside[q.Client] {
			x.queues = append(x.queues, q)
		}
	}
	survey := shard.Survey{Level: level, Settled: t.isSettled, Standstill: func(s session.Standstill) { x.standstills = append(x.standstills, s) }}
	g := l.shard.replica
	g.Hold(func(m *Machine) { x.moreFull = m.BeginSurvey(idleSample, level) })
	for more := true; more; {
		g.Hold(func(m *Machine) { more = m.SurveyQueues(max(g.Clock().Now(), m.Clock()), survey) })
	}
	if own.Used == 0 && x.disk == nil || own.Moving {
		x.queues, x.moreFull = nil, 0
	}
	if x.disk != nil && len(x.queues) > 0 {
		x.disk.isAuto = slices.MaxFunc(x.queues, func(a, b shard.QueueLevel) int { return a.TailBytes - b.TailBytes }).IsAuto
	}
	slices.SortFunc(x.queues, func(a, b shard.QueueLevel) int { return strings.Compare(a.Client, b.Client) }) // among equals, always name the same
	most, ofOwner := own.Budget, uint64(math.MaxUint64)
	if memory.Total = l.shard.config.maxQueued(); len(x.queues) > 0 && memory.Total > 0 {
		others := l.usage.others(ctx, l.shard.replica.ID())
		if most = memory.MaxBudget(others); !slices.Contains(others.Used, nil) {
			all := shard.QueueUsage{Used: own.Used}
			for _, used := range others.Used {
				all.Used += *used
			}
			x.clusterUsed, x.clusterLeft, x.partLeft = all.Used, all.Left(memory.Total), own.Left(memory.Part)
			if slices.ContainsFunc(x.queues, func(q shard.QueueLevel) bool { return q.IsAuto }) {
				for _, o := range memory.Owners {
					_, growth, _ := memory.OwnerGrowth(o, others)
					ofOwner = min(ofOwner, growth)
				}
			}
			if ofOwner < x.clusterLeft { // an owner is stopped, whatever part this shard has
				x.clusterLeft, x.partLeft = ofOwner, 0
			}
		}
	}
	x.used, x.left = own.Used, min(own.Left(most), ofOwner)
	return x
}

// trends follows how fast a shard's queues grow. The zero value has seen no measurement.
type trends struct {
	at time.Time
	// all follows the entries of this shard, cluster those of all shards, and heads their bytes on disk.
	all, cluster, heads sumTrend
	// hasFilledUp: a queue has stopped at a limit, and the sums may still have its growth.
	hasFilledUp bool
	disk        diskTrend
	queues      map[string]queueTrend
}

type queueTrend struct{ messages, bytes trend }

// trend is the growth of one number.
type trend struct {
	value     float64
	perSecond float64 // an average in which recent measurements weigh most
	grown     int     // how often the value has grown since it last fell
	// quiet is the time since it last grew, and gap the time between the last two growths, in seconds.
	quiet, gap float32
}

// next returns the trend after value was measured, seconds after the last time.
func (t trend) next(value, seconds float64) trend {
	const kept = 0.75 // of the average, at each measurement
	elapsed := float64(t.quiet) + seconds
	switch rate := (value - t.value) / elapsed; {
	case rate < 0:
		return trend{value: value}
	case rate > 0 && t.grown > 0:
		rate += (t.perSecond - rate) * math.Pow(kept, elapsed/seconds)
		fallthrough
	case rate > 0:
		return trend{value: value, perSecond: rate, grown: t.grown + 1, gap: float32(elapsed)}
	case t.grown > 0:
		if t.quiet = float32(elapsed); elapsed+seconds > 1.5*float64(t.gap) { // the usual pause between two waves says nothing
			t.perSecond *= kept
		}
	}
	return t
}

// forecast returns the earlier of other and the time in which t uses up room. A single burst does not count as a trend.
func (t trend) forecast(client string, limit shoalpb.Limit, room float64, other session.QueueForecast) session.QueueForecast {
	if t.grown < 2 || room >= t.perSecond*forecastHorizon.Seconds() {
		return other
	}
	return earlier(other, session.QueueForecast{Client: client, Limit: limit, Left: time.Duration(room / t.perSecond * float64(time.Second))})
}

func earlier(a, b session.QueueForecast) session.QueueForecast {
	if a.Left == 0 || 0 < b.Left && b.Left < a.Left {
		return b
	}
	return a
}

// expect records when a limit will be reached, if q says that it will.
func (f *forecast) expect(q session.QueueForecast) {
	f.noteLeft(q.Client, q.Left)
	if f.first = earlier(f.first, q); isUrgent(q) || f.stopsPublishers(q) && q.Left > 0 && q.Left < stopHorizon {
		addForecast(&f.Filling, q)
	}
}

// expectShared is expect for a limit that queues reach together. It names the longest of those that get so far.
func (f *forecast) expectShared(queues []shard.QueueLevel, limit shoalpb.Limit, left time.Duration) {
	var longest shard.QueueLevel
	for _, q := range queues {
		if f.noteLeft(q.Client, left) && q.Messages > longest.Messages {
			longest = q
		}
	}
	if longest.Messages > 0 {
		f.expect(session.QueueForecast{Client: longest.Client, Limit: limit, Left: left})
	}
}

// noteLeft records a queue's time left, and reports whether that is its earliest.
func (f *forecast) noteLeft(client string, left time.Duration) bool {
	if other, known := f.fullIn[client]; left == 0 || known && other <= left {
		return false
	}
	f.fullIn[client] = left
	return true
}

func (f *forecast) noteFull(client string, limit shoalpb.Limit) {
	f.fullIn[client] = 0
	addForecast(&f.Full, session.QueueForecast{Client: client, Limit: limit})
}

func (f *forecast) noteHalfFull(q shard.QueueLevel) {
	q.MaxMessages, q.MaxBytes = q.MaxMessages/2, q.MaxBytes/2
	if own := q.OwnLimit(); own != "" {
		addForecast(&f.HalfFull, session.QueueForecast{Client: q.Client, Limit: own})
	}
}

// next adds a measurement. A queue that is full or drops messages already gets no forecast.
func (t *trends) next(x queueLevels, now time.Time) *forecast {
	f, seconds := &forecast{fullIn: map[string]time.Duration{}, autoAway: map[string]time.Duration{}}, now.Sub(t.at).Seconds()
	queues := make(map[string]queueTrend, len(x.queues))
	var onDisk, short, inMemory, spilling []shard.QueueLevel
	for _, q := range x.queues {
		if q.Messages > f.Longest.Messages {
			f.Longest = q
		}
		if q.IsAuto {
			if f.autoAway[q.Client] = 0; q.DetachedAt > 0 {
				f.autoAway[q.Client] = time.Duration(x.nowMs-min(q.DetachedAt, x.nowMs)+1) * time.Millisecond
			}
		}
		switch own := q.OwnLimit(); {
		case own != "":
			f.noteFull(q.Client, own)
		case q.TailMessages > 0 && x.disk != nil && (x.noDisk[q.Client] || x.disk.isFull(q.Client) || x.disk.recordRoom() == 0):
			f.noteFull(q.Client, x.disk.limit())
		case x.blocking[q.Client]: // see noteBlocking
		case !x.dropping[q.Client]:
			g := t.nextOfQueue(f, q, seconds)
			f.noteHalfFull(q)
			if queues[q.Client] = g; q.TailMessages > 0 {
				onDisk = append(onDisk, q)
			} else if g.messages.grown > 0 {
				short = append(short, q)
			}
			if t.queues[q.Client].messages.value > g.messages.value { // its client reads
				continue
			}
			if x.countsTails || !q.Spills {
				inMemory = append(inMemory, q)
			} else if q.TailMessages == 0 && g.messages.grown > 0 {
				spilling = append(spilling, q)
			}
		}
	}
	f.noteBlocking(x)
	if len(spilling) > surelySpilling {
		inMemory = append(inMemory, spilling...)
	}
	// The growth of a queue that has filled up says nothing about the others.
	t.hasFilledUp = t.hasFilledUp || slices.ContainsFunc(x.queues, func(q shard.QueueLevel) bool {
		_, had := t.queues[q.Client]
		_, has := queues[q.Client]
		return had && !has
	})
	if len(t.queues) == 0 || len(queues) == 0 || t.hasFilledUp && float64(x.used) == t.all.value {
		t.all, t.cluster, t.hasFilledUp = sumTrend{}, sumTrend{}, false
	}
	t.at, t.queues = now, queues
	if x.left == 0 {
		f.noteMemoryFull(x)
	}
	f.expectShared(inMemory, shoalpb.LimitTotal, t.nextOfSums(x, now))
	if left := t.disk.next(x.disk, seconds); left > 0 {
		f.expectShared(onDisk, x.disk.limit(), left)
	}
	if x.isAtTotal { // short queues will never get as far as the disk quota
		short = nil
	}
	t.expectShortQueues(f, short, x.room, now)
	f.LongestLeft = f.fullIn[f.Longest.Client]
	f.addIdle(x)
	return f
}

// nextOfSums returns when the limit for all queues stops this shard, or 0. The shard could take all that the others leave now, but
// they grow too. So it is also stopped when the cluster is full, and it has its equal part.
func (t *trends) nextOfSums(x queueLevels, now time.Time) time.Duration {
	t.all.add(x.used, now)
	left := t.all.timeLeft(x.left)
	if x.clusterUsed == 0 {
		return left
	}
	t.cluster.add(x.clusterUsed, now)
	clusterFull, partFull := t.cluster.timeLeft(x.clusterLeft), t.all.timeLeft(x.partLeft)
	if t.all.perSecond() == 0 || clusterFull == 0 && x.clusterLeft > 0 || partFull == 0 && x.partLeft > 0 {
		return left
	}
	return earlier(session.QueueForecast{Left: left}, session.QueueForecast{Left: max(clusterFull, partFull)}).Left
}

// addIdle lets the samples stand for all idle queues.
func (f *forecast) addIdle(x queueLevels) {
	f.Full.Count += x.moreFull
	f.idleFullIn = map[shard.IdleKind]time.Duration{shard.IdleFull: 0}
	for _, q := range x.queues {
		if left := f.fullIn[q.Client]; q.Idle != shard.NotIdle && left > 0 {
			f.idleFullIn[q.Idle] = max(f.idleFullIn[q.Idle], left)
		}
	}
}

// isSettled implements shard.Survey.Settled. A queue has settled once its trend no longer leads to its own limits.
func (t *trends) isSettled(q shard.QueueLevel) (growths uint8, ok bool) {
	g := t.queues[q.Client]
	return uint8(min(g.messages.grown, math.MaxUint8)), g.forecast(q).Left == 0
}

// nextOfQueue returns the new trend of a queue, and adds to f when it reaches its own limits.
func (t *trends) nextOfQueue(f *forecast, q shard.QueueLevel, seconds float64) queueTrend {
	messages, bytes := float64(q.Messages), float64(q.Bytes)
	g, known := t.queues[q.Client]
	if past := q.Past; !known && past.Messages > 0 {
		g.messages = trend{value: float64(past.Messages), grown: int(past.Growths)}
		g.bytes = trend{value: float64(past.Bytes), grown: int(past.Growths)}
	} else if !known {
		g.messages.value, g.bytes.value = messages, bytes
	}
	g = queueTrend{g.messages.next(messages, seconds), g.bytes.next(bytes, seconds)}
	f.expect(g.forecast(q))
	return g
}

// forecast returns when q reaches its own limits.
func (g queueTrend) forecast(q shard.QueueLevel) session.QueueForecast {
	byCount := g.messages.forecast(q.Client, shoalpb.LimitMessages, float64(q.MaxMessages-q.Messages), session.QueueForecast{})
	return g.bytes.forecast(q.Client, shoalpb.LimitBytes, float64(q.MaxBytes-q.Bytes), byCount)
}

// noteBlocking counts a queue as full if it makes publishers wait, however short it is. If it is within its own limits, a shared
// one has stopped it. That for all queues stops none before half is used.
func (f *forecast) noteBlocking(x queueLevels) {
	limit := shoalpb.LimitDisk
	if x.used > x.left {
		limit = shoalpb.LimitTotal
	}
	for _, client := range slices.Sorted(maps.Keys(x.blocking)) {
		if _, isNoted := f.fullIn[client]; !isNoted {
			f.noteFull(client, limit)
		}
	}
}

// noteMemoryFull names the longest queue that the limit for all queues stops, and no other limit.
func (f *forecast) noteMemoryFull(x queueLevels) {
	var longest shard.QueueLevel
	for _, q := range x.queues {
		left, known := f.fullIn[q.Client]
		if (x.countsTails || !q.Spills) && (!known || left > 0) && q.Messages > longest.Messages {
			longest = q
		}
	}
	if longest.Messages > 0 {
		f.noteFull(longest.Client, shoalpb.LimitTotal)
	}
}
