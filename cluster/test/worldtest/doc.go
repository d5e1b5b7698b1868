// Package worldtest simulates the hardware for tests: virtual time, and a network and disks that can fail. Raft, gRPC,
// memberlist and Shoal run on it unchanged, with the timings of production, however busy the machine is.
//
// A package calls Main from its TestMain, and each test calls Run. Tests of both cluster and cmd use it.
// docs/contributing.md#virtual-time has an example.
package worldtest
