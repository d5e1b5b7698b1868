package types

// LimitsDefinition has the limits of a user, or of each user in a group, in Definitions.
type LimitsDefinition struct {
	// User need not be one of the cluster. Exactly one of user and group is given.
	User  string `json:"user,omitempty"`
	Group string `json:"group,omitempty"`
	// YAML has the keys of an entry below limits.users in a node's configuration. JSON is YAML too.
	YAML string `json:"yaml"`
}

// Names returns the kind and the name of the limits in a Change.
func (d *LimitsDefinition) Names() (kind, name string) {
	if d.Group != "" {
		return KindGroupLimits, d.Group
	}
	return KindUserLimits, d.User
}

// UserLimit is one limit that a user has as such, or by a group.
type UserLimit struct {
	// Key is as below limits.users in a node's configuration, such as client.max-queued-bytes.
	Key   string `json:"key"`
	Value string `json:"value"`
	// Source is cluster for a stored limit, and file for one in the configuration of the node that answers.
	Source string `json:"source" jsonschema:"enum=cluster,enum=file"`
	// Group is missing if the limit is the user's own.
	Group string `json:"group,omitempty"`
	// ManagedBy is the name of the apply that has stored it.
	ManagedBy string `json:"managed_by,omitempty"`
}

// The values of UserLimit.Source.
const (
	LimitOfCluster = "cluster"
	LimitOfFile    = "file"
)
