package storage

import "errors"

// ErrStop, returned by the function given to Scan or ScanFrom, ends the scan without an error.
//
// Deprecated: Return an error of your own, and look for it in the result of Scan.
var ErrStop = errors.New("stop")

// ScanFrom is Scan from the first key that is not below from.
//
// Deprecated: Use Scan.
func (s *StateFile) ScanFrom(bucket string, from []byte, fn func(key, value []byte) error) error {
	return s.scanFrom(bucket, from, fn)
}

// EmptyGroup deletes all entries of a group.
//
// Deprecated: Use [GroupLog.Empty].
func (l *Log) EmptyGroup(id uint32) error { return l.Group(id).Empty() }
