package kube

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// ConfigCheck returns the errors that shoal config check finds, given the results of loading a configuration.
// The check needs the server, which this package does not import.
type ConfigCheck func(c *config.Config, loadErr error) []string

// checkNodeFiles does what config check does, with the arguments and variables of a node. A running node ignores
// a file with a mistake, but would not start again with it. The configuration is nil if its file is not in this pod.
func checkNodeFiles(check ConfigCheck, args, environ []string, out io.Writer) (_ *config.Config, faults []string) {
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	config.AddFlags(flags)
	if err := flags.Parse(args); err != nil {
		return nil, []string{err.Error()}
	}
	c, err := config.LoadPartly(flags, slices.DeleteFunc(environ, func(v string) bool { return strings.HasPrefix(v, "SHOAL_UPGRADE_") }))
	for _, text := range check(c, err) {
		if m := missingFile.FindStringSubmatch(text); m != nil && mayComeLater(m[1]) {
			fmt.Fprintln(out, "not checked, because this job does not have it:", m[1])
		} else {
			faults = append(faults, text)
		}
	}
	return c, faults
}

var missingFile = lazyregexp.New(`([^\s"]+)"?: no such file or directory`)

// mayComeLater reports whether a node may have a file that the job lacks. The upgrade itself may create its secret,
// and the job has no volumes of the user's. But the three folders below have one source each, so they are
// complete unless they are empty.
func mayComeLater(path string) bool {
	dir := filepath.Dir(path)
	files, _ := filepath.Glob(filepath.Join(dir, "[^.]*"))
	return len(files) == 0 || !slices.Contains([]string{"config", "users", "http"}, filepath.Base(dir))
}
