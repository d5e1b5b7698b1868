// This file is compiled into the program of a release, to which it adds the command "surface".

package main

import (
	"fmt"
	"os"

	surfacetest "github.com/shoalmq/shoal/cmd/shoal/internal/surfacecopy"
)

func init() {
	if len(os.Args) != 2 || os.Args[1] != "surface" {
		return
	}
	s, err := surfacetest.Read(rootCommand(), ".")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Print(s)
	os.Exit(0)
}
