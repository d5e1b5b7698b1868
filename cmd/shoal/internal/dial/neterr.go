package dial

import "errors"

// This file recognizes errors of sockets on all systems. On Windows, syscall.ECONNREFUSED and
// the like exist, but no socket returns them.

// IsRefused reports whether nobody listens at the address that was dialled.
func IsRefused(err error) bool { return errors.Is(err, refused) }

// IsReset reports whether the peer has aborted the connection.
func IsReset(err error) bool { return errors.Is(err, reset) }
