// Package memory keeps the process within its memory limit. A Ledger counts what connections
// hold. A Watch measures the memory in use. Before memory runs out, it makes the broker
// accept less and free more, in several levels. The Watch also moves garbage collections: to the
// end of a burst (burst.go), and out of the seconds after a node's death (respite.go).
package memory
