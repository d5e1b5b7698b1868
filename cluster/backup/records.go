package backup

import (
	"fmt"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/presence"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// recordBytes is about how large the records in one block are. A larger record has its own.
const recordBytes = 64 << 10

// rows reads the rows of a shard's state file. A storage.Copy implements it.
type rows interface {
	Scan(bucket string, fn func(key, value []byte) error) error
	Read(bucket string, key []byte) ([]byte, error)
	ReadBlock(spool, offset uint64) (storage.Block, error)
	ReadBlocks(spool, from, to uint64) ([]storage.Block, error)
	ReadPart(spool, offset uint64) ([]byte, error)
}

// recorder turns the rows of one shard into the records of a backup.
type recorder struct {
	rows   rows
	meta   *shoalpb.ShardMeta
	emit   func(*shoalpb.BackupBlock) error
	clock  uint64 // the shard's clock at the time of the copy
	epoch  shard.Epoch
	end    *shoalpb.BackupShardEnd
	counts *shoalpb.BackupCounts // those of end
	load   *shoalpb.Load
	size   int
	// queued are the messages in queues.
	queued numberSet
	// names maps the keys of rows that have only a hash to their Client Identifiers.
	names map[string]string
	// skippedSessions are the keys of sessions whose queues are not in the backup.
	skippedSessions map[string]bool
	source          *Source
	tails           []sessionTail
	spools          map[uint64]spool.View
	// request says which messages of histories follow.
	request   *shoalpb.CopyRequest
	histories []*shoalpb.HistoryState
	encoder   *zstd.Encoder // made for the first run
}

// omitsWill reports whether a client has lost the right to its Will. That is decided here, and a backup has no
// logins, because older programs refuse a backup with a field that they do not know.
func (x *recorder) omitsWill(l *shoalpb.Login, will *shoalpb.Message) bool {
	return l != nil && x.source.IsRevoked != nil && x.source.IsRevoked(l, will)
}

// readMeta returns the row with the small parts of a shard's state. A new shard has none.
func readMeta(r rows) (*shoalpb.ShardMeta, error) {
	meta := &shoalpb.ShardMeta{}
	return meta, r.Scan(statefile.BucketMeta, func(_, v []byte) error { return statefile.Decode(v, meta) })
}

// lastReceived returns, for each other shard, the last entry of its outbox that this shard has
// received.
func lastReceived(meta *shoalpb.ShardMeta) (list []*shoalpb.LoadSent, err error) {
	streams := &shoalpb.StreamsRow{}
	if err := streams.UnmarshalVT(meta.Streams); err != nil {
		return nil, fmt.Errorf("decode streams: %w", err)
	}
	for _, s := range streams.Shards {
		list = append(list, &shoalpb.LoadSent{Group: s.Group, N: s.Last})
	}
	return list, nil
}

// emitRecords calls emit with all records of a shard, in the order in which they can be loaded. clock
// is the shard's clock at the time of the copy. It may be later than that of the last entry. It returns the block that follows them.
func (s *Source) emitRecords(r rows, clock uint64, epoch shard.Epoch, req *shoalpb.CopyRequest, emit func(*shoalpb.BackupBlock) error) (*shoalpb.BackupShardEnd, error) {
	x := &recorder{rows: r, emit: emit, source: s, counts: &shoalpb.BackupCounts{}, load: &shoalpb.Load{}, queued: numberSet{}, names: map[string]string{}, skippedSessions: map[string]bool{}}
	var err error
	if x.meta, err = readMeta(r); err != nil {
		return nil, err
	}
	x.request, x.clock, x.epoch, x.end = req, max(clock, x.meta.ClockMs), epoch, &shoalpb.BackupShardEnd{Shard: req.Group, Counts: x.counts}
	if x.end.Heard, err = lastReceived(x.meta); err != nil {
		return nil, err
	}
	if x.spools, err = spool.Views(r.Scan); err != nil {
		return nil, err
	}
	for _, step := range []struct {
		bucket string
		row    func(k, v []byte) error
	}{
		{statefile.BucketRetained, x.retained},
		{statefile.BucketDue, x.due},
		{statefile.BucketMeta, x.waitingStatuses},
		{statefile.BucketOutbox, x.outboxEntry},
		{statefile.BucketSessions, x.scanSession},
		{statefile.BucketQueues, x.scanSegment},
		{statefile.BucketBodies, x.message},
		{statefile.BucketQueues, x.queue},
		{statefile.BucketSessions, x.session},
	} {
		if err := r.Scan(step.bucket, step.row); err != nil {
			return nil, fmt.Errorf("%s: %w", step.bucket, err)
		}
	}
	if err := x.flush(); err != nil {
		return nil, err
	}
	return x.end, x.emitTails()
}

// addSize counts the size of a record that was added to x.load, and emits the block when it is full.
func (x *recorder) addSize(size int) error {
	if x.size += size; x.size < recordBytes {
		return nil
	}
	return x.flush()
}

func (x *recorder) flush() error {
	if x.size == 0 {
		return nil
	}
	load := x.load
	x.load, x.size = &shoalpb.Load{}, 0
	return x.emit(&shoalpb.BackupBlock{Rows: load})
}

// body returns a stored message with the rest of its Message Expiry Interval, and with its time.
func (x *recorder) body(number uint64) (*shoalpb.Message, error) {
	v, err := x.rows.Read(shard.BodyRow(number))
	if err != nil {
		return nil, err
	}
	if v == nil {
		return nil, statefile.MissingBody(number)
	}
	return x.decode(v)
}

func (x *recorder) decode(v []byte) (*shoalpb.Message, error) {
	m, at, err := shard.DecodeBody(v)
	if err != nil {
		return nil, err
	}
	m.PublishedUs = 0 // no part of the file's format
	return shard.Remaining(m, at, x.clock).WithReceived(x.epoch.WallUs(at)), nil
}

func (x *recorder) retained(_, v []byte) error {
	row := &shoalpb.RetainedRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	m, err := x.body(row.Body)
	if err != nil {
		return err
	}
	if _, own := topic.SplitTenant(m.Topic); strings.HasPrefix(own, "$SYS/") {
		return nil // these topics describe the old cluster
	}
	x.counts.Retained++
	x.load.Retained = append(x.load.Retained, &shoalpb.LoadRetained{Message: m, Payer: row.Payer, Client: row.Client})
	return x.addSize(m.SizeVT())
}

func (x *recorder) due(_, v []byte) error {
	row := &shoalpb.DueRow{}
	// With Seq it is a QoS 2 message that an ended member may have got, so no other member may ([MQTT-4.8.2-5]).
	if err := statefile.Decode(v, row); err != nil || row.Seq != 0 {
		return err
	}
	m, err := x.body(row.Body)
	if err != nil || x.omitsWill(row.Login, m) {
		return err
	}
	return x.addDue(&shoalpb.LoadDue{Message: m, Pick: row.Pick})
}

func (x *recorder) addDue(d *shoalpb.LoadDue) error {
	if d.Pick == nil {
		x.counts.Wills++
		d.Message.ReceivedUs = 0 // it is yet to be published
	} else {
		x.counts.Queued++
	}
	if p := d.Pick; p != nil { // drop Without: its targets belong to the old cluster
		d.Pick = &shoalpb.Pick{Share: p.Share, Only: true, Passed: p.Passed}
	}
	x.load.Due = append(x.load.Due, d)
	return x.addSize(d.Message.SizeVT())
}

// reasonRestored is the reason in the status of a client that was connected during the backup.
const reasonRestored = "the cluster was restored from a backup"

// waitingStatuses adds the statuses that subscribers have not been told yet.
func (x *recorder) waitingStatuses(_, v []byte) error {
	meta := &shoalpb.ShardMeta{}
	if err := statefile.Decode(v, meta); err != nil {
		return err
	}
	for _, s := range meta.Statuses {
		if err := x.addStatus(s); err != nil {
			return err
		}
	}
	return nil
}

// addStatus adds a client's status as a due message, which every release can restore. It is not retained, like all of $SYS.
func (x *recorder) addStatus(s *shoalpb.ClientStatus) error {
	m := presence.Message(s)
	if m.Retain = false; x.source.StatusDetails {
		presence.AddDetails(m, s)
	}
	x.load.Due = append(x.load.Due, &shoalpb.LoadDue{Message: m})
	return x.addSize(m.SizeVT())
}

// outboxEntry handles an entry of an outbox. Only one kind of entry may be the last copy of a message
// that was acknowledged before the backup: a message on its way from one member of a Shared
// Subscription to another. If the new member is on a node, and the node passes the message on while
// the other shards are being copied, their copies may contain the message, too.
func (x *recorder) outboxEntry(k, v []byte) error {
	row := &shoalpb.OutboxRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	to, n, err := outbox.ParseKey(k)
	if err != nil {
		return err
	}
	for _, p := range row.Picks {
		if !p.Only {
			continue
		}
		m, err := x.body(row.Body)
		if err != nil {
			return err
		}
		d := &shoalpb.LoadDue{Message: m, Pick: p}
		if to.Group > 0 {
			d.Sent = &shoalpb.LoadSent{Group: to.Group, N: n}
		}
		if err := x.addDue(d); err != nil {
			return err
		}
	}
	return nil
}

// scanSession notes which messages the newest part of a session's queue refers to.
func (x *recorder) scanSession(k, v []byte) error {
	row := &shoalpb.SessionRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	if row.Client != "" {
		x.names[string(k)] = row.Client
	}
	client, err := statefile.NameOf(k, row.Client)
	if err != nil {
		return err
	}
	// Skip a session that ends with its connection, and the rows of a backup that is being loaded.
	if row.Durable && row.ExpiryS == 0 || strings.HasPrefix(client, "\x00") {
		x.skippedSessions[string(k)] = true
		return nil
	}
	return x.markQueued(row.Queue, row.Shares)
}

func (x *recorder) scanSegment(k, v []byte) error {
	row := &shoalpb.QueueRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	if len(k) <= 8 {
		return fmt.Errorf("segment %x: %w", k, statefile.ErrCorrupt)
	}
	if x.skippedSessions[string(k[8:])] {
		return nil
	}
	return x.markQueued(row.Queue, row.Shares)
}

func (x *recorder) markQueued(b []byte, shares []string) error {
	return queue.Decode(b, shares, func(_, number uint64, _ *queue.Origin, _ queue.Flag) bool {
		x.queued.add(number)
		x.counts.Queued++
		return true
	})
}

func (x *recorder) message(k, v []byte) error {
	number, ok := statefile.NumberOf(k)
	if !ok {
		return fmt.Errorf("body %x: %w", k, statefile.ErrCorrupt)
	}
	if !x.queued.has(number) {
		return nil
	}
	m, err := x.decode(v)
	if err != nil {
		return err
	}
	x.counts.Messages++
	x.load.Messages = append(x.load.Messages, &shoalpb.LoadMessage{Number: number, Message: m})
	return x.addSize(m.SizeVT())
}

func (x *recorder) queue(k, v []byte) error {
	row := &shoalpb.QueueRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	if x.skippedSessions[string(k[8:])] { // scanSegment has checked the key
		return nil
	}
	client, err := statefile.NameOf(k[8:], x.names[string(k[8:])])
	if err != nil {
		return err
	}
	return x.addQueue(client, row.Queue, row.Shares)
}

func (x *recorder) addQueue(client string, b []byte, shares []string) error {
	x.load.Queues = append(x.load.Queues, &shoalpb.LoadQueue{Client: client, Queue: b, Shares: shares})
	return x.addSize(len(client) + len(b))
}

// session handles the row of a Client Identifier. Of a session that ends with its connection
// only the Will is kept: nobody is connected to the new cluster, so the Will is due there.
func (x *recorder) session(k, v []byte) error {
	row := &shoalpb.SessionRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	if row.History != nil {
		return x.addHistory(row.History)
	}
	client, err := statefile.NameOf(k, row.Client)
	if err != nil || strings.HasPrefix(client, "\x00") { // the shard itself is loading a backup
		return err
	}
	if row.Announced {
		if err := x.addStatus(&shoalpb.ClientStatus{Client: client, Conn: row.Conn, Node: row.Node, Reason: reasonRestored}); err != nil {
			return err
		}
	}
	if x.omitsWill(row.Will.GetLogin(), row.Will.GetMessage()) {
		row.Will = nil
	} else if row.Will != nil {
		row.Will.Login = nil
	}
	if !row.Durable || row.ExpiryS == 0 {
		if row.Will == nil {
			return nil
		}
		return x.addDue(&shoalpb.LoadDue{Message: row.Will.Message})
	}
	if len(row.Queue) > 0 {
		if err := x.addQueue(client, row.Queue, row.Shares); err != nil {
			return err
		}
	}
	s := &shoalpb.LoadSession{
		Client: client, Payer: row.Payer, HasUser: row.HasUser, ExpiryS: row.ExpiryS, Will: row.Will, Subscriptions: row.Subscriptions,
		NextSeq: row.NextSeq, SentHi: row.SentHi, Limits: row.Limits, Received: openExchanges(row.Received), Connector: row.Connector,
		HistoryReplay: row.HistoryReplay,
	}
	if stamp := row.RulesStamp; stamp.GetReceiver() != nil && logformat.FeaturesOf(x.meta.Format).Stops { // until then 0.9.0 must be able to restore it
		stamp.Version, stamp.Holds = 0, false
		s.ReceiveRules, s.RulesStamp = row.ReceiveRules, stamp
	}
	for _, r := range row.Replays {
		s.Replays = append(s.Replays, r.Subscription.GetFilter())
	}
	for _, snapshot := range row.Snapshots {
		for _, c := range snapshot.Waiting {
			if c.Qos > 0 {
				c.Message.PublishedUs = 0
				c.Message, c.AtMs = shard.Remaining(c.Message, c.AtMs, x.clock).WithReceived(x.epoch.WallUs(c.AtMs)), 0
				s.Waiting = append(s.Waiting, c)
			}
		}
	}
	if row.Tail != nil {
		x.tails = append(x.tails, sessionTail{client, row.Tail})
	}
	x.counts.Sessions++
	x.counts.Subscriptions += uint64(len(s.Subscriptions))
	x.counts.Exchanges += uint64(len(s.Received))
	if s.Will != nil {
		x.counts.Wills++
	}
	x.load.Sessions = append(x.load.Sessions, s)
	return x.addSize(s.SizeVT())
}

// openExchanges returns the QoS 2 exchanges for which the client will send PUBREL. If it has sent
// that already, it may repeat it, and gets PUBCOMP for an unknown identifier.
func openExchanges(list []*shoalpb.ReceivedRow) (out []*shoalpb.LoadReceived) {
	for _, r := range list {
		if r.Released {
			continue
		}
		x := &shoalpb.LoadReceived{Id: r.Id, Hash: r.Hash, Refused: r.Refused}
		for _, p := range r.Pending {
			if p.Target.GetGroup() > 0 {
				x.Sent = append(x.Sent, &shoalpb.LoadSent{Group: p.Target.Group, N: p.N})
			}
		}
		out = append(out, x)
	}
	return out
}
