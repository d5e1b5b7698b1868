package charttest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// schemas has the compiled schemas by their paths, because compiling takes longer than rendering.
var schemas sync.Map

// validate refuses values that do not fit the schema of the chart in dir, as helm does before it renders.
func validate(dir string, values map[string]any) error {
	path := filepath.Join(dir, "values.schema.json")
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	schema, isKnown := schemas.Load(path)
	if !isKnown {
		schema = jsonschema.NewCompiler().MustCompile(path)
		schemas.Store(path, schema)
	}
	return schema.(*jsonschema.Schema).Validate(values)
}
