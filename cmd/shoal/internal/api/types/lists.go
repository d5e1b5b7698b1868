package types

// Deleted is the answer to DELETE.
type Deleted struct {
	// Items are the Client Identifiers or topics that were deleted.
	Items []string `json:"items"`
	// Missing are the shards in which nothing was deleted, because they have no leader at the moment. It is left out if there are
	// none.
	Missing []string `json:"missing,omitempty"`
	// Next is the cursor for the next request. It is missing if nothing is left.
	Next string `json:"next,omitempty"`
	// Note is something that the operator should know.
	Note string `json:"note,omitempty"`
	// Sessions: up to 100 persistent sessions of the removed users. They stay, unless delete_sessions is true.
	Sessions []string `json:"sessions,omitempty"`
	// SessionCount is the number of all such sessions.
	SessionCount int `json:"session_count,omitempty"`
}

// MaxLimit is the maximum number of entries on a page.
const MaxLimit = 1000
