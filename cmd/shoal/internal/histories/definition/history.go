// Package definition has the definition of a history, on which a node's configuration, the files of shoal apply, the API and
// the shards agree. It checks definitions, and converts them to and from what a shard stores.
package definition

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// History says what a history keeps.
type History struct {
	Name string `json:"name"`
	// Topics: Topic Filters.
	Topics []string `json:"topics"`
	// MaxAgeSeconds: absent or 0 for no limit.
	MaxAgeSeconds uint64 `json:"max_age_seconds,omitempty"`
	// MaxBytes is the limit for its messages before compression. 2^50 (1125899906842624) stands for no limit. Absent or 0 for no limit if it has a max_age_seconds, otherwise for 2^30 + 1, which stands for 1 GiB and all that is unread.
	MaxBytes uint64 `json:"max_bytes,omitempty"`
	Keys
}

// Check returns an error that begins with the name of the wrong field.
func (d *History) Check() error {
	if err := history.CheckName(d.Name); err != nil {
		return fmt.Errorf("name %.100q: %w", d.Name, err)
	}
	if err := history.CheckFilters(d.Topics); err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	if err := history.CheckMaxAge(float64(d.MaxAgeSeconds)); err != nil {
		return fmt.Errorf("max_age_seconds: %w", err)
	}
	if err := history.CheckMaxBytes(d.MaxBytes); err != nil {
		return fmt.Errorf("max_bytes: %w", err)
	}
	_, err := d.Parse()
	return err
}

// DefaultBytes returns what a MaxBytes of 0 stands for.
func (d *History) DefaultBytes() uint64 {
	if d.MaxAgeSeconds != 0 {
		return history.UnlimitedBytes
	}
	return history.DefaultBytes
}

// Row returns d as a shard stores it. Definitions that mean the same have equal rows.
func (d *History) Row() *shoalpb.HistoryDefinition {
	return &shoalpb.HistoryDefinition{
		Name: d.Name, Filters: slices.Compact(slices.Sorted(slices.Values(d.Topics))), MaxAgeMs: 1000 * d.MaxAgeSeconds,
		MaxBytes: cmp.Or(d.MaxBytes, d.DefaultBytes()), Keys: d.row(),
	}
}

// Of is the reverse of Row. It returns the zero value for nil.
func Of(d *shoalpb.HistoryDefinition) History {
	return History{d.GetName(), d.GetFilters(), d.GetMaxAgeMs() / 1000, d.GetMaxBytes(), keysOf(d.GetKeys())}
}
