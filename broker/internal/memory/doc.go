// Package memory keeps the process within its memory limit. A Ledger counts what connections hold.
// A Watch measures the memory in use. Before memory runs out, it makes the broker accept less and
// free more, in several levels. The Watch also returns memory to the system when a burst of work is
// over (burst.go).
package memory
