package storage

import (
	"errors"

	"github.com/shoalmq/shoal/storage/durable"
)

var (
	// ErrNewerFormat is returned for a directory that a newer program has written.
	ErrNewerFormat = errors.New("written by a newer version")
	// ErrOtherNode is returned for a directory that belongs to another node id.
	ErrOtherNode = errors.New("belongs to another node")
	// ErrLocked is returned for a directory that another process uses.
	ErrLocked = durable.ErrLocked
	// ErrClosed is returned by calls after Close.
	ErrClosed = errors.New("storage is closed")
	// ErrNotNext is returned for entries that do not follow the last entry of the log.
	ErrNotNext = errors.New("entry does not follow the last one")
	// ErrHole is returned for a deletion in the middle of a log.
	ErrHole = errors.New("deleting would leave a hole")
	// ErrOldMarker is returned for a checkpoint or an install that is not newer than the
	// contents of the state file.
	ErrOldMarker = errors.New("not newer than the last checkpoint")
	// ErrMovedOn is returned when a state file cannot be copied because there is a newer checkpoint
	// already, or cannot be compacted because a backup is copying it. The caller may try again.
	ErrMovedOn = errors.New("there is a newer checkpoint already")
	// ErrInTheWay is returned for a copy that ended because others had to wait for it. The caller
	// may try again.
	ErrInTheWay = errors.New("the copy of the state file was cancelled, because it blocked a snapshot install or a checkpoint")
	// ErrTermFalls is returned for a term, or a vote in a term, below the stored one.
	ErrTermFalls = errors.New("the raft term must not decrease")
	// ErrNoServers is returned for a snapshot with an empty configuration.
	ErrNoServers = errors.New("the configuration has no servers")
	// ErrNoBlock is returned for a block or a part that the state does not have yet, or not any more.
	ErrNoBlock = errors.New("no such block")
	// ErrBadPart is returned for a part whose file is damaged or missing: see Parts.Damaged.
	ErrBadPart = errors.New("bad backlog file")
)

// BadDiskError reports that a file of the data directory cannot be trusted. The node must not
// take part in raft with this directory; see MoveAside.
type BadDiskError = durable.BadDiskError
