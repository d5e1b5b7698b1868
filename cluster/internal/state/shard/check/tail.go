package check

import (
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// DiskBudget returns an error if a shoalpb.DiskBudget is invalid.
func DiskBudget(b *shoalpb.DiskBudget) error {
	return errors.Join(checkNumber(b.Bytes), checkNumber(b.Reclaim), Known(b))
}

// Room returns an error if a shoalpb.Room is invalid.
func Room(r *shoalpb.Room) error {
	if err := stream.CheckKnown(r); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownField, err)
	}
	return checkNumber(r.Capacity)
}

// HistoryPins returns an error if a shoalpb.HistoryPins is invalid.
func HistoryPins(c *shoalpb.HistoryPins) error {
	err := Known(c)
	for _, p := range c.Pins {
		err = errors.Join(err, Known(p))
	}
	return err
}

// Refill returns an error if a shoalpb.Refill is invalid.
func Refill(r *shoalpb.Refill) error {
	return errors.Join(Known(r), checkRecords(r.Records))
}

// Erase returns an error if a shoalpb.Erase is invalid.
func Erase(c *shoalpb.Erase) error {
	if err := stream.CheckKnown(c); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownField, err)
	}
	for _, q := range c.Queues {
		if len(q.Seqs) != len(q.Bodies) {
			return fmt.Errorf("%d entries with %d bodies: %w", len(q.Seqs), len(q.Bodies), ErrValue)
		}
	}
	return checkRecords(c.Part.GetRecords())
}

func checkRecords(data []byte) error { return spool.Scan(data, Record) }

// Record returns an error if a record of a spool is invalid.
func Record(r *spool.Record) error { return checkRecord(uint32(r.Flag&^queue.Denied), r.Message) }

func checkRecord(flag uint32, m *shoalpb.Message) error {
	if qos := flag &^ uint32(queue.Retain|queue.ManyIDs|queue.Value); qos > 2 {
		return fmt.Errorf("flags %#x: %w", flag, ErrValue)
	}
	return checkMessage(m)
}

// checkLoadTail accepts only records that Refill will accept.
func checkLoadTail(t *shoalpb.LoadTail) error {
	for _, r := range t.Records {
		if err := checkRecord(r.Flag, r.Message); err != nil {
			return err
		}
	}
	return checkLoadedSpool(t.Client, t.Offset)
}

// checkLoadFile accepts nil. The leader has checked the records.
func checkLoadFile(f *shoalpb.LoadFile) error {
	if f == nil {
		return nil
	}
	if f.Summary.GetRecords() == 0 {
		return fmt.Errorf("a file has no summary: %w", ErrValue)
	}
	return errors.Join(checkLoadedSpool(f.Client, f.Offset), checkNumber(f.Summary.Records), checkNumber(f.Summary.Bytes), checkNumber(f.Summary.Size))
}

func checkLoadedSpool(client string, offset uint64) error {
	if isHistory(client) {
		return checkNumber(offset)
	}
	return checkClient(client)
}
