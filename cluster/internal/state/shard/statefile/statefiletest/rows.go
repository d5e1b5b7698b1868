// Package statefiletest has a state file in memory, for tests of what is written there.
package statefiletest

import (
	"bytes"
	"maps"
	"slices"
)

// Rows has the rows of a state file, by bucket and key.
type Rows map[string]map[string][]byte

// Put implements statefile.Rows.
func (r Rows) Put(bucket string, key, value []byte) error {
	if r[bucket] == nil {
		r[bucket] = map[string][]byte{}
	}
	r[bucket][string(key)] = bytes.Clone(value)
	return nil
}

// Delete implements statefile.Rows.
func (r Rows) Delete(bucket string, key []byte) error {
	delete(r[bucket], string(key))
	return nil
}

// Scan calls row with each row of a bucket, in the order of the keys, until it returns an
// error.
func (r Rows) Scan(bucket string, row func(k, v []byte) error) error {
	for _, k := range slices.Sorted(maps.Keys(r[bucket])) {
		if err := row([]byte(k), r[bucket][k]); err != nil {
			return err
		}
	}
	return nil
}

// Clone copies all rows.
func (r Rows) Clone() Rows {
	c := Rows{}
	for bucket, rows := range r {
		c[bucket] = maps.Clone(rows)
	}
	return c
}
