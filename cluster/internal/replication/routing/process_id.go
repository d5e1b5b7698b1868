package routing

// Process names a process of a node.
type Process struct {
	Node string
	Boot uint64
}
