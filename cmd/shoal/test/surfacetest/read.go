package surfacetest

import (
	"errors"
	"maps"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
)

// Read returns the whole surface of the present program, whose source is the tree at root.
func Read(command *cobra.Command, root string) (Surface, error) {
	temp, err := os.MkdirTemp("", "surface")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(temp)
	n, err := startNode(temp)
	if err != nil {
		return nil, err
	}
	defer n.kill()

	all := Surface{}
	add := func(part Surface, failed error) {
		maps.Copy(all, part)
		err = errors.Join(err, failed)
	}
	add(commands(command), nil)
	add(protobuf(), nil)
	add(keys(temp))
	add(environment(root))
	add(helmValues(root))
	add(routes(root, n))
	add(metrics(n, filepath.Join(temp, "described")))
	return all, err
}
