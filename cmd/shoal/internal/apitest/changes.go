package apitest

import (
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// change is a difference that can keep a program from compiling.
type change struct {
	name string // such as broker.Config.Log or broker.(*Broker).Serve
	what string // such as "removed"
}

// incompatible returns how the packages of a release differ from those of a later tree. It alters
// the types of old, which must not be compared again.
func incompatible(old, now *apidiff.Module) []change {
	public := &apidiff.Module{Path: module}
	for _, p := range old.Packages {
		if isPromised(p.Path()) {
			public.Packages = append(public.Packages, p)
		}
	}
	moves := followMoves(public, now)
	changes := compare(public, now)
	for _, m := range moves {
		changes = append(changes, m.compare(now)...)
	}
	return slices.DeleteFunc(changes, change.isGrowth)
}

func compare(old, now *apidiff.Module) (changes []change) {
	for _, c := range apidiff.ModuleChanges(old, now).Changes {
		if name, what, _ := strings.Cut(c.Message, ": "); !c.Compatible {
			changes = append(changes, change{strings.TrimPrefix(name, "./"), what})
		}
	}
	return changes
}

// newestFormats are constants whose purpose is to grow.
var newestFormats = []string{"cluster/backup.Format", "cluster/stream.LastFormat", "storage.Format"}

// isGrowth reports whether the change is what a new format has to bring.
func (c change) isGrowth() bool {
	return slices.Contains(newestFormats, c.name) && strings.HasPrefix(c.what, "value changed")
}

// move is a type that a package offers under its old name, but that another package declares.
type move struct {
	oldName string
	// home has the path of the type's present package, and holds only the old type.
	home    *types.Package
	newName string
}

// followMoves gives each moved type of old its present name and package. apidiff compares the
// types of other packages by name only: it would report every use of a moved type, and miss the
// changes of its fields and methods.
func followMoves(old, now *apidiff.Module) (moves []move) {
	for _, p := range old.Packages {
		i := slices.IndexFunc(now.Packages, func(q *types.Package) bool { return q.Path() == p.Path() })
		if i < 0 {
			continue
		}
		for _, name := range p.Scope().Names() {
			was, is := declaration(p, name), declaration(now.Packages[i], name)
			if was == nil || is == nil {
				continue
			}
			if left := was.Pkg() == p && is.Pkg().Path() != p.Path(); !left && !isInternal(was.Pkg().Path()) {
				continue
			}
			home := types.NewPackage(is.Pkg().Path(), is.Pkg().Name())
			*was = *types.NewTypeName(was.Pos(), home, is.Name(), was.Type())
			home.Scope().Insert(was)
			moves = append(moves, move{strings.TrimPrefix(p.Path(), module+"/") + "." + name, home, is.Name()})
		}
	}
	return moves
}

// declaration returns the type of this module that an exported name of p stands for, or nil.
func declaration(p *types.Package, name string) *types.TypeName {
	object, ok := p.Scope().Lookup(name).(*types.TypeName)
	if !ok || !object.Exported() {
		return nil
	}
	named, ok := types.Unalias(object.Type()).(*types.Named)
	if !ok || named.Obj().Pkg() == nil || !strings.HasPrefix(named.Obj().Pkg().Path(), module+"/") {
		return nil
	}
	return named.Obj()
}

// compare returns the changes of the type's fields and methods, under its old name.
func (m move) compare(now *apidiff.Module) []change {
	changes := compare(&apidiff.Module{Path: module, Packages: []*types.Package{m.home}}, now)
	receiver := regexp.MustCompile(`^.*?[.*]` + m.newName + `\b(\[.*?\])?\)?`)
	for i := range changes {
		changes[i].name = receiver.ReplaceAllLiteralString(changes[i].name, m.oldName)
	}
	return changes
}

// releasedTestHelpers are the packages for tests whose names a release has promised.
var releasedTestHelpers = []string{
	"broker/brokertest", "broker/logtest", "broker/mqtttest", "cluster/clustertest",
	"cluster/shard/statefile/statefiletest", "cluster/stream/streamtest", "cmd/shoal/clitest", "storage/storagetest",
}

// isPromised reports whether other modules may rely on a package. Helpers of tests lie outside
// internal only so that all of this module's tests can import them.
func isPromised(path string) bool {
	isHelper := strings.HasSuffix(path, "test")
	return !isInternal(path) && (!isHelper || slices.Contains(releasedTestHelpers, strings.TrimPrefix(path, module+"/")))
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }
