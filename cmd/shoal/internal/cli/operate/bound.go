package operate

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// This file has the flag --bound, which keeps a deletion within what its preview has shown.

// checkBoundFlag refuses an empty --bound, because an unset shell variable must not delete more.
func checkBoundFlag(cmd *cobra.Command) error {
	if f := cmd.Flag("bound"); f != nil && f.Changed && f.Value.String() == "" {
		return cli.Usage(errors.New("--bound is empty; give it a value, or leave it out"))
	}
	return nil
}

// boundHint advises the flag after some words. It is empty if the node is too old to give a bound.
func boundHint(words, bound string) string {
	if bound == "" {
		return ""
	}
	return words + "--bound " + bound + " to take no others than these"
}
