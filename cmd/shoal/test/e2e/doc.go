// Package e2e tests the program as users run it: processes of the real binary, clients over
// TCP, and faults from outside (kill -9, SIGSTOP, a cut network, disks that hang or lose
// power). README.md explains how to write a test.
//
// The files harness_* start the processes and their environment: cluster and node, disks,
// networks, and a client that does one thing at a time (person). startLoad runs the clients
// and the checker of package servertest. All other files are tests.
// The package uses the program only over MQTT
// and HTTP, and knows nothing of its internals.
package e2e
