package mapping

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

// These limits keep a payload from becoming far larger rows, each of which may repeat a part of the message.
const (
	maxItems     = 100_000
	maxRowsBytes = 32 << 20
)

// item is an item of a list, or a member of an object.
type item struct {
	key   string
	value field.Value
}

// Next moves to the next row of the message, and reports whether there is one. Without the key each there is exactly
// one. If Err is not nil afterwards, the target must write none of them.
func (r *Reader) Next() bool {
	rows := 1
	if r.mapping.HasItems() {
		if r.row == 0 && r.err == nil {
			r.err = r.readItems()
		}
		if rows = len(r.items); r.err == nil && (r.rowsBytes > maxRowsBytes || r.rowsBytes+r.overheadBytes > r.maxMemory()) {
			r.err = r.tooLarge()
		}
	}
	if r.err != nil || r.row == rows {
		return false
	}
	r.row++
	return true
}

func (r *Reader) maxMemory() int { return cmp.Or(r.message.MaxRowsBytes, math.MaxInt) }

// tooLarge returns the error of a message that has exceeded a limit for its rows.
func (r *Reader) tooLarge() error {
	if r.maxMemory() < maxRowsBytes || r.overheadBytes > 0 && r.rowsBytes <= maxRowsBytes {
		return fmt.Errorf("the items of the message need more than %d MiB of memory; split it, or raise memory-limit", r.maxMemory()>>20)
	}
	return fmt.Errorf("the items of the message need more than %d MiB in the target", maxRowsBytes>>20)
}

// Fail ends the rows because of the present one, unless err is nil.
func (r *Reader) Fail(err error) {
	switch {
	case err == nil || r.err != nil:
	case r.mapping.HasItems():
		r.err = fmt.Errorf("item %.100s: %w", r.items[r.row-1].key, err)
	default:
		r.err = err
	}
}

// Err returns why the message cannot be written.
func (r *Reader) Err() error { return r.err }

// Count adds the size of a row in the target to that of the message's rows, which is limited.
func (r *Reader) Count(bytes int) { r.rowsBytes += bytes }

// CountOverhead adds the memory that a row takes besides its size in the target.
func (r *Reader) CountOverhead(bytes int) { r.overheadBytes += bytes }

func (r *Reader) readItems() error {
	if r.mapping.isSparkplug {
		if err := r.decodeSparkplug(); err != nil || r.document == "" {
			return err
		}
	}
	list, err := r.Require(*r.mapping.list)
	if err != nil {
		return fmt.Errorf("each: %w", err)
	}
	if list.Kind != field.Array && list.Kind != field.Object {
		return fmt.Errorf("each: %s is neither a list nor an object", r.mapping.list)
	}
	for key, v := range list.Members() {
		if r.items = append(r.items, item{key, v}); len(r.items) > maxItems {
			return fmt.Errorf("each: %s has more than %d items", r.mapping.list, maxItems)
		}
	}
	return nil
}

// decodeSparkplug makes the decoded payload the message's JSON, if its topic has metrics.
func (r *Reader) decodeSparkplug() error {
	m := r.message
	r.isChecked = true
	topic, ok := sparkplug.ParseTopic(m.Topic)
	if !ok {
		if sparkplug.IsState(m.Topic) {
			return nil
		}
		return errors.New("the topic is not of Sparkplug B; want spBv1.0/GROUP/TYPE/NODE, and /DEVICE for a device")
	}
	r.notePrefix(topic.Prefix)
	payload, err := sparkplug.Decode(m.Payload, m.Birth)
	if err == nil {
		err = payload.CheckDeclared(topic)
	}
	if err == nil {
		r.document, err = payload.JSON(topic, m.Received, min(maxRowsBytes, r.maxMemory()))
	}
	if errors.Is(err, sparkplug.ErrLongJSON) {
		return r.tooLarge()
	}
	return err
}
