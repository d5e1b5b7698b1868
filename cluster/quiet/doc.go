// Package quiet makes the system calls of TCP connections without telling Go's scheduler.
//
// Before an ordinary system call, Go's runtime prepares for one that blocks: if the process was
// idle, it wakes the thread that watches for such calls, which then looks every 20 µs for a
// while. That took a third of the processor time of an idle node. Reads and writes of sockets
// never block, because Go makes sockets non-blocking, and take a few microseconds.
package quiet
