package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
)

// version is set when a release is built: -ldflags "-X main.version=v1.2.3".
var version string

// build returns the version of this program: the release, else the commit that it was built
// from.
func build() string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	if c := commit(info); c != "" {
		return "devel+" + c
	}
	return "devel"
}

// commit returns the commit that the program was built from, or "" if that is unknown.
func commit(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value[:min(12, len(s.Value))]
		}
	}
	return ""
}

// revision returns the commit of this program, or "unknown".
func revision() string {
	if info, ok := debug.ReadBuildInfo(); ok && commit(info) != "" {
		return commit(info)
	}
	return "unknown"
}

// buildInfo is a metric whose labels describe the program.
func buildInfo() prometheus.Collector {
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "shoal_build_info", Help: "Always 1; the labels describe the program.",
		ConstLabels: prometheus.Labels{"version": build(), "revision": revision(), "goversion": runtime.Version()},
	})
	g.Set(1)
	return g
}

// versionFlags are aliases of the version command.
var versionFlags = []string{"--version", "-version", "-v", "-V"}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version and the commit (also: shoal --version)",
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "shoal %s commit %s %s %s/%s\n", build(), revision(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		},
	}
}
