package check

import (
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/spool"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// DiskBudget returns an error if a shoalpb.DiskBudget is invalid.
func DiskBudget(b *shoalpb.DiskBudget) error {
	return errors.Join(checkNumber(b.Bytes), checkNumber(b.Reclaim), Known(b))
}

// Refill returns an error if a shoalpb.Refill is invalid.
func Refill(r *shoalpb.Refill) error {
	return errors.Join(Known(r), spool.Scan(r.Records, func(r *spool.Record) error {
		if qos := r.Flag &^ (queue.Retain | queue.ManyIDs | queue.Value); qos > 2 {
			return fmt.Errorf("flags %#x: %w", r.Flag, ErrValue)
		}
		return checkMessage(r.Message)
	}))
}
