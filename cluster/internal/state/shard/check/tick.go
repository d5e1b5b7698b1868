package check

import (
	"errors"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Tick checks a Tick and its readings.
func Tick(t *shoalpb.Tick) error {
	err := Known(t)
	for _, r := range t.Readings {
		err = errors.Join(err, Known(r))
	}
	return err
}
