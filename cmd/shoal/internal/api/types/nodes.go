package types

// LogLevel is the body of a request to change what nodes log, until they read their
// configuration again.
type LogLevel struct {
	Level string `json:"level" jsonschema:"enum=debug,enum=info,enum=warn,enum=error"`
	// Node is the node to change. Without it, all nodes that answer change.
	Node string `json:"node,omitempty"`
}

// Changed has the nodes that a request has changed.
type Changed struct {
	// Nodes are the nodes that have changed.
	Nodes []string `json:"nodes"`
}

// Operation is the body of a request to change the cluster.
type Operation struct {
	// Node: for all operations but rebalance, shards and replicas.
	Node string `json:"node,omitempty"`
	// Force: skip checks that only protect from mistakes.
	Force bool `json:"force,omitempty"`
	// Shards is how many shards the cluster is to have: for shards only.
	Shards uint32 `json:"shards,omitempty"`
	// Replicas is how many replicas each shard is to have, 3 or 5: for replicas only.
	Replicas uint32 `json:"replicas,omitempty"`
	// For rebalance: move disconnects clients of the nodes that have most, so that they connect to others; stop ends
	// that, and changes nothing else. Without it, clients stay where they are.
	Clients string `json:"clients,omitempty" jsonschema:"enum=move,enum=stop"`
	// Rate is how many clients the whole cluster may disconnect per second; as configured if it is missing.
	Rate int `json:"rate,omitempty"`
}

// Values of Operation.Clients.
const (
	MoveClients = "move"
	StopClients = "stop"
)

// Operated is the answer to an Operation.
type Operated struct {
	// Text describes what happens next.
	Text string `json:"text"`
}

// Configuration is the effective configuration of a node. Secrets are in files, of which it has only the names.
type Configuration struct {
	Node string `json:"node"`
	// Settings are the values by key. Sections are in YAML.
	Settings map[string]string `json:"settings"`
}
