package storage

import (
	"os"

	"github.com/shoalmq/shoal/storage/durable"
)

// ErrDisplaced is returned when an open directory or one of its files was deleted, moved, replaced or hidden by a
// mount. That says nothing about the disk, so nothing is tainted.
var ErrDisplaced = durable.ErrDisplaced

// CheckPlace ends the use of the directory with ErrDisplaced if the next Open would not find the files that are
// open. Flushes do not notice that, so call it every second. It takes a stat for each file.
func (d *Dir) CheckPlace() error {
	if err := d.place.Check(); err != nil {
		return d.health.Fail(err)
	}
	return nil
}

// inPlace returns a function like open, which opens nothing in whatever has taken the place of the directory.
func (d *Dir) inPlace(open durable.OpenFunc) durable.OpenFunc {
	return func(name string, flag int, perm os.FileMode) (*os.File, error) {
		if err := d.CheckPlace(); err != nil {
			return nil, err
		}
		return open(name, flag, perm)
	}
}
