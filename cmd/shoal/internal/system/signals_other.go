//go:build !unix

package system

// Only Unix has the signals that these functions are for.

func IgnoreOutputSignals()    {}
func IgnoreReloadSignals()    {}
func StopWithTerminal(func()) {}
