//go:build !portable

package worldtest

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// dataEnd returns an offset from which the file has only zeros.
func dataEnd(f *os.File, size int64) (end int64) {
	for {
		begin, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // only a hole is left
			return min(end, size)
		}
		if err == nil {
			end, err = f.Seek(begin, unix.SEEK_HOLE)
		}
		if err != nil {
			return size
		}
	}
}
