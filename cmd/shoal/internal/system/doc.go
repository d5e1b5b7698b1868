// Package system has what differs between Linux, macOS and Windows: signals, limits of memory and
// files, and the service manager. It knows nothing of Shoal.
package system
