// Package worldtest is the hardware of tests: virtual time, and a network and disks that can fail. Raft,
// gRPC, memberlist and Shoal run on it unchanged, with the timings of production, however busy the machine is.
//
// A package calls Main from its TestMain, and each test calls Run. The package is outside internal only
// because the tests of both cluster and cmd need it. It is no part of Shoal's API.
package worldtest
