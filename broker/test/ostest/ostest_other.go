//go:build !linux || portable

package ostest

// Linux is true in a build that has Linux's own code for sockets.
const Linux = false
