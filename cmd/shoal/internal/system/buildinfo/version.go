// Package buildinfo says which release and commit this program is.
package buildinfo

import (
	"runtime/debug"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// Development is the version of a program that is no release. The chart and the change log have it too.
const Development = "0.10.0-dev"

// Linked is the version that the linker has set, if any. Package main sets it before anything runs.
var Linked string

// Version returns the version of this program: the release, else Development with the commit that
// it was built from.
func Version() string {
	if Linked != "" {
		return Linked
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return Development
	}
	return versionOf(info)
}

// pseudoVersion ends the version that Go makes up for a commit without a tag.
var pseudoVersion = lazyregexp.New(`\d{14}-([0-9a-f]{12})(\+dirty)?$`)

func versionOf(info *debug.BuildInfo) string {
	v := info.Main.Version
	switch m := pseudoVersion.FindStringSubmatch(v); {
	case m != nil && m[2] != "":
		return Development + "+" + m[1] + ".dirty"
	case m != nil:
		return Development + "+" + m[1]
	case v != "" && v != "(devel)":
		return v
	case commit(info) != "":
		return Development + "+" + commit(info)
	}
	return Development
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

// Revision returns the commit of this program, or "unknown".
func Revision() string {
	if info, ok := debug.ReadBuildInfo(); ok && commit(info) != "" {
		return commit(info)
	}
	return "unknown"
}
