package cluster

import (
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/storage"
)

// explainDisplaced adds to an error of a displaced data directory what the operator can do.
func explainDisplaced(err error) error {
	if !errors.Is(err, storage.ErrDisplaced) {
		return err
	}
	return fmt.Errorf("%w. Put the data back, or unmount what hides it, and start this node again. "+
		"If the data is lost, start it with an empty directory: it gets its data from the other nodes, and a single node needs `shoal restore`", err)
}
