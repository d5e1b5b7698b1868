package surfacetest

import (
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// envCall is a call such as os.Getenv("NAME") or oneOfEnv("NAME", …).
var envCall = regexp.MustCompile(`[eE]nv\("([A-Z][A-Z0-9_]*)"[,)]`)

// environment returns the variables that set a key, and those that the program in the tree at root
// reads by name.
func environment(root string) (Surface, error) {
	s := Surface{}
	keyFlags().VisitAll(func(f *pflag.Flag) {
		if name := config.EnvName(f.Name); isKnown(name + "=1") {
			s.add("variable "+name, "key")
		}
	})
	tree := os.DirFS(root)
	err := fs.WalkDir(tree, "cmd/shoal", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (strings.HasSuffix(path, "test") || d.Name() == "testdata" || d.Name() == "node_modules"):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		code, err := fs.ReadFile(tree, path)
		for _, call := range envCall.FindAllSubmatch(code, -1) {
			s.add("variable "+string(call[1]), "read")
		}
		return err
	})
	return s, err
}
