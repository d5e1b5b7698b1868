//go:build !linux || portable

package worldtest

import "os"

// dataEnd returns an offset from which the file has only zeros.
func dataEnd(_ *os.File, size int64) int64 { return size }
