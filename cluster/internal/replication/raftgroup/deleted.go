package raftgroup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage"
)

// A server that deletes its replica forgets entries that it has acknowledged. A node that was away
// may have a configuration that still names this server. With this server's vote, that node could
// lead although it lacks committed entries. So a later replica on this disk votes only when its log
// is as up to date as the deleted one was.
//
// Nor does it stand for election until then. While it catches up it passes through the group's old
// configurations, which name it as a voter, and perhaps as the only one.

// keyDeletedEnd is the key in raft's stable store for the logEnd of the deleted replica.
var keyDeletedEnd = []byte("DeletedEnd")

// logEnd encodes the term and the index of a last entry. Ends compare as bytes in the way that raft compares logs.
func logEnd(term, index uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, term), index)
}

// endOfLog returns the logEnd of a log, or of the state that an empty log continues. It is nil if there is neither.
func endOfLog(logs *storage.GroupLog) ([]byte, error) {
	last := logs.End()
	if last == 0 {
		return nil, nil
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
// the term of a replica that they delete. So an empty replica also needs an entry of its term, which every leader has.
func (c *Config) deletedEnd() ([]byte, error) {
	end, errEnd := c.Logs.Get(keyDeletedEnd)
	term, errTerm := c.Logs.GetUint64(KeyCurrentTerm)
	if err := errors.Join(errEnd, errTerm); err != nil {
		return nil, err
	}
	if least := logEnd(term, 1); term > 0 && c.endsBefore(logEnd(0, 1)) && bytes.Compare(end, least) < 0 {
		return least, c.Logs.Set(keyDeletedEnd, least)
	}
	// A checkpoint of that very term may be from the time when the deleted replica was the only voter. Another
	// server has led since.
	if m, has := c.State.Marker(); has && len(end) > 0 && bytes.Compare(logEnd(m.Term, 0), end) <= 0 && isOnlyVoter(m.Configuration, c.Self) {
		return slices.MaxFunc([][]byte{end, logEnd(m.Term+1, 1)}, bytes.Compare), nil
	}
	return end, nil
}

func isOnlyVoter(c raft.Configuration, server raft.ServerID) bool {
	voters := slices.DeleteFunc(slices.Clone(c.Servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	return len(voters) == 1 && voters[0].ID == server
}

// endsBefore reports whether the replica's log and its checkpoint both end before a logEnd.
func (c *Config) endsBefore(end []byte) bool {
	if m, has := c.State.Marker(); has && bytes.Compare(logEnd(m.Term, m.Index), end) >= 0 {
		return false
	}
	own, _ := endOfLog(c.Logs) // a log that cannot be read counts as empty
	return bytes.Compare(own, end) < 0
}
