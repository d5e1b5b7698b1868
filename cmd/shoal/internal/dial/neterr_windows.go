package dial

import "golang.org/x/sys/windows"

const (
	refused = windows.WSAECONNREFUSED
	reset   = windows.WSAECONNRESET
)
