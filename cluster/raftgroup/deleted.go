package raftgroup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage"
)

// A server that deletes its replica forgets entries that it has acknowledged. A node that was away
// may have a configuration that still names this server. With this server's vote, that node could
// lead although it lacks committed entries. So a later replica on this disk votes only when its log
// is as up to date as the deleted one was.

// keyDeletedEnd is the key in raft's stable store for the logEnd of the deleted replica.
var keyDeletedEnd = []byte("DeletedEnd")

// logEnd encodes the term and the index of a last entry. Ends compare as bytes in the way that raft compares logs.
func logEnd(term, index uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, term), index)
}

// endOfLog returns the logEnd of a log, nil if it is empty.
func endOfLog(logs *storage.GroupLog) ([]byte, error) {
	last, err := logs.LastIndex()
	if err != nil || last == 0 {
		return nil, err
	}
	var entry raft.Log
	if err := logs.GetLog(last, &entry); err != nil {
		return nil, err
	}
	return logEnd(entry.Term, last), nil
}

// DeleteLog deletes the entries of a closed replica, and remembers where they ended.
func DeleteLog(logs *storage.GroupLog) error {
	end, errEnd := endOfLog(logs)
	earlier, errEarlier := logs.Get(keyDeletedEnd)
	err := errors.Join(errEnd, errEarlier)
	if err == nil && bytes.Compare(end, earlier) > 0 {
		err = logs.Set(keyDeletedEnd, end)
	}
	if err != nil {
		return fmt.Errorf("record the end of the log: %w", err)
	}
	return logs.Empty()
}

// deletedEnd returns the logEnd that the replica needs before it votes, nil for none. Earlier releases leave only
// the term of a replica that they delete; then any entry is enough.
func (c *Config) deletedEnd() ([]byte, error) {
	if end, err := c.Logs.Get(keyDeletedEnd); err != nil || len(end) > 0 {
		return end, err
	}
	term, err := c.Logs.GetUint64(KeyCurrentTerm)
	if err != nil || term == 0 {
		return nil, err
	}
	return logEnd(0, 1), nil
}

// endsBefore reports whether the replica's log and its checkpoint both end before a logEnd.
func (c *Config) endsBefore(end []byte) bool {
	if m, has := c.State.Marker(); has && bytes.Compare(logEnd(m.Term, m.Index), end) >= 0 {
		return false
	}
	own, _ := endOfLog(c.Logs) // a log that cannot be read counts as empty
	return bytes.Compare(own, end) < 0
}
