package types

// Restore is the body of a request to load a part of a backup into a shard. Without a part the
// request only asks for the state of the shard.
type Restore struct {
	Shard uint32 `json:"shard"`
	// Part: without a part, the request only asks for the state of the shard.
	Part []byte `json:"part,omitempty"`
	// Users and rules of a backup. With them, shard and part are ignored.
	//
	// It is an encoded shoalpb.BackupUsers.
	Users []byte `json:"users,omitempty"`
}

// Restored is the answer to a Restore.
type Restored struct {
	// Refused says why the shard does not accept the backup.
	Refused string `json:"refused,omitempty"`
	// Outbox is how many messages and subscriptions the shard has not passed on yet.
	Outbox uint64 `json:"outbox"`
	// Left says whether the same request has to be repeated.
	Left bool `json:"left"`
	// Loaded says whether the shard has all of the backup.
	Loaded bool `json:"loaded"`
	// TailRecords is how many messages the shard has of the long queue that the part continues.
	TailRecords uint64 `json:"tail_records,omitempty"`
}

// Slots says how a cluster divides sessions and retained messages among its shards.
type Slots struct {
	// Slots has the number of the shard of each slot of Client Identifiers.
	Slots []uint32 `json:"slots"`
	// Retained has the number of the shard of each slot of topics, for retained messages.
	Retained []uint32 `json:"retained"`
	// WallMs is the time by the clocks of most nodes, in milliseconds since 1970.
	WallMs int64 `json:"wall_ms,omitempty"`
	// Awaited says whether the node awaits a restore.
	Awaited bool `json:"awaited,omitempty"`
	// Files says whether a part may have a file of a long queue or history.
	Files bool `json:"files,omitempty"`
}
