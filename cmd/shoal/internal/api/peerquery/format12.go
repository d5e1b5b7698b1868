package peerquery

// This file has all that nodes of release 0.2.0 (log format 12) need to ask and to be asked. It may go
// when a version no longer runs in one cluster with that release. New questions add nothing here.

// format12Names has the names that 0.2.0 knows, by their current names, where they differ.
var format12Names = map[string]string{
	"drops":             "lost messages",
	"ended-connections": "ended connections",
	"lift-bans":         "lift bans",
	"delivery-facts":    "messages for a client",
	"set-log-level":     "log level",
	"client-count":      "number of clients",
	"move-clients":      "clients for other nodes",
	"stop-move":         "end of a move of clients",
}

// wireName returns the name under which all nodes of the cluster know a question.
func (n *Node) wireName(name string) string {
	if old, differs := format12Names[name]; differs && !n.Cluster.View.Features().QuestionNames {
		return old
	}
	return name
}

// currentName reverses wireName.
func currentName(wireName string) string {
	for name, old := range format12Names {
		if old == wireName {
			return name
		}
	}
	return wireName
}

// UnmarshalJSON accepts any value, because 0.2.0 answers set-log-level with an empty list.
func (*none) UnmarshalJSON([]byte) error { return nil }
