package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/shoalmq/shoal/"

// floor says what the packages whose path begins with prefix may import: of
// this module only what begins with one of ours (and themselves), of others
// nothing that begins with one of not. Their tests may also import tests: a test
// may run a part inside the whole. The first floor that fits counts.
type floor struct {
	prefix string
	ours   []string
	not    []string
	tests  []string
}

// The floors of docs/architecture.md. Imports point down only, and broker and
// cluster never see each other: cmd/shoal joins them.
var floors = []floor{
	{prefix: "proto/peer", ours: []string{"proto"}},
	// Whoever needs messages only, as broker does, must not depend on gRPC.
	{prefix: "proto", not: []string{"net", "time", "google.golang.org/grpc"}},
	{prefix: "broker/packet", not: []string{"net", "time", "log", "google.golang.org"}},
	{prefix: "broker/topic", not: []string{"net", "time", "log", "google.golang.org"}},
	// time is for durations: session asks no clock.
	{prefix: "broker/session", ours: []string{"broker/packet", "broker/topic", "proto"}, not: []string{"net", "log", "sync"}},
	{prefix: "storage", ours: []string{"proto"}, not: []string{"net", "google.golang.org/grpc", "github.com/hashicorp/memberlist"}},
	{prefix: "broker/lockorder", not: []string{"net", "time", "log", "google.golang.org"}},
	{prefix: "broker/transport", ours: []string{"broker/lockorder"}, not: []string{"log", "google.golang.org"}},
	{prefix: "broker/wheel", ours: []string{"broker/lockorder"}, not: []string{"net", "log", "google.golang.org"}},
	{prefix: "broker/memory", ours: []string{"broker/lockorder"}, not: []string{"net", "google.golang.org"}},
	{prefix: "broker/histogram", not: []string{"net", "log", "google.golang.org"}},
	{prefix: "broker/tracing", not: []string{"net", "log", "sync", "google.golang.org"}},
	{prefix: "broker/alias", ours: []string{"broker/packet"}, not: []string{"net", "time", "log", "sync"}},
	{prefix: "broker/subscriptions", ours: []string{"broker/lockorder", "broker/topic", "proto"}, not: []string{"net", "time", "log"}},
	{prefix: "broker/message", ours: []string{"broker/packet", "broker/transport", "proto"}, not: []string{"net", "log"}},
	{prefix: "broker/sys", ours: []string{"proto"}, not: append([]string{"net", "log"}, replicated...)},
	{prefix: "broker/internal/textfile", not: []string{"log", "google.golang.org"}},
	{prefix: "broker/watch", ours: []string{"broker/internal/textfile"}},
	{prefix: "broker/event", ours: []string{"broker/topic"}, not: append([]string{"net/http", "log"}, replicated...)},
	// access has the contracts between broker and those who decide for it.
	{prefix: "broker/access", ours: []string{"broker/packet"}, not: []string{"net/http", "log", "sync"}},
	{prefix: "broker/admission", ours: []string{"broker/access", "broker/packet", "proto"}, not: append([]string{"net/http"}, replicated...)},
	{prefix: "broker/auth", ours: []string{"broker/access", "broker/internal/textfile", "broker/packet", "broker/topic"}, not: replicated, tests: []string{"broker"}},
	{prefix: "broker/acl", ours: []string{"broker/access", "broker/internal/textfile", "broker/packet", "broker/topic"}, not: replicated, tests: []string{"broker"}},
	{prefix: "broker/listener", ours: []string{"broker/access", "broker/internal/textfile", "broker/watch"}, not: replicated, tests: []string{"broker"}},
	{prefix: "broker", ours: []string{"broker", "proto"}, not: replicated},
	{prefix: "cluster", ours: []string{"broker/event", "broker/lockorder", "broker/watch", "cluster", "storage", "broker/session", "broker/topic", "proto"}, not: []string{"net/http"}, tests: []string{"broker/listener"}},
	{prefix: "cmd", ours: []string{"broker", "cluster", "storage", "proto", "cmd"}},
	// The examples are for people who copy them into programs of their own.
	{prefix: "docs/examples"},
}

// replicated are the libraries of the replicated side, and that for traces.
var replicated = []string{"github.com/hashicorp", "go.etcd.io", "google.golang.org/grpc", "go.opentelemetry.io"}

// listed is what go list says of a package.
type listed struct {
	ImportPath                         string
	Imports, TestImports, XTestImports []string
}

func TestImportFloors(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-e", "-json=ImportPath,Imports,TestImports,XTestImports", module+"...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	seen := 0
	for dec := json.NewDecoder(bytes.NewReader(out)); ; seen++ {
		var p listed
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		for _, problem := range p.check() {
			t.Error(problem)
		}
	}
	if seen < len(floors) {
		t.Errorf("go list knows only %d packages", seen)
	}
}

// check returns what the package imports against the floors. Tests may also
// use what is made for tests, and any library.
func (p *listed) check() (problems []string) {
	name := strings.TrimPrefix(p.ImportPath, module)
	i := slices.IndexFunc(floors, func(f floor) bool { return within(name, f.prefix) })
	if i < 0 {
		return []string{name + " is on no floor: give it one in floors_test.go"}
	}
	f := floors[i]
	for _, imported := range p.Imports {
		short, ours := strings.CutPrefix(imported, module)
		switch {
		case ours && forTests(short) && !forTests(name):
			problems = append(problems, name+" imports "+short+", which is for tests only")
		case ours && !within(short, append(f.ours, f.prefix)...) && !forTests(name),
			!ours && within(imported, f.not...):
			problems = append(problems, name+" must not import "+short)
		}
	}
	for _, imported := range append(p.TestImports, p.XTestImports...) {
		short, ours := strings.CutPrefix(imported, module)
		if ours && !forTests(short) && !within(short, slices.Concat(f.ours, f.tests, []string{f.prefix})...) {
			problems = append(problems, name+"'s tests must not import "+short)
		}
	}
	return problems
}

// forTests: packages that tests share end in "test".
func forTests(name string) bool { return strings.HasSuffix(name, "test") }

func within(path string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool {
		return path == p || strings.HasPrefix(path, p+"/")
	})
}

func TestImportFloorsCanFail(t *testing.T) {
	for _, tc := range []struct {
		p    listed
		want string
	}{
		{listed{ImportPath: module + "broker", Imports: []string{module + "cluster"}}, "broker must not import cluster"},
		{listed{ImportPath: module + "cluster/shard", Imports: []string{module + "broker"}}, "cluster/shard must not import broker"},
		{listed{ImportPath: module + "cluster", Imports: []string{module + "broker/packet"}}, "cluster must not import broker/packet"},
		{listed{ImportPath: module + "broker/topic", Imports: []string{module + "proto"}}, "broker/topic must not import proto"},
		{listed{ImportPath: module + "broker/session", Imports: []string{"sync/atomic"}}, "broker/session must not import sync/atomic"},
		{listed{ImportPath: module + "broker", Imports: []string{"go.etcd.io/bbolt"}}, "broker must not import go.etcd.io/bbolt"},
		{listed{ImportPath: module + "storage", Imports: []string{module + "cmd/shoal/admin"}}, "storage must not import cmd/shoal/admin"},
		{listed{ImportPath: module + "broker", Imports: []string{module + "broker/brokertest"}}, "broker imports broker/brokertest, which is for tests only"},
		{listed{ImportPath: module + "cluster", XTestImports: []string{module + "broker"}}, "cluster's tests must not import broker"},
		{listed{ImportPath: module + "broker/auth", Imports: []string{module + "broker"}}, "broker/auth must not import broker"},
		{listed{ImportPath: module + "broker/acl", TestImports: []string{module + "broker"}}, ""},
		{listed{ImportPath: module + "broker/access", TestImports: []string{module + "broker"}}, "broker/access's tests must not import broker"},
		{listed{ImportPath: module + "broker/listener", XTestImports: []string{module + "broker"}}, ""},
		{listed{ImportPath: module + "utils"}, "utils is on no floor: give it one in floors_test.go"},
		{listed{ImportPath: module + "cmd/shoal", Imports: []string{module + "broker", module + "cluster", "net/http"}}, ""},
	} {
		if got := strings.Join(tc.p.check(), "\n"); got != tc.want {
			t.Errorf("%+v: %q, want %q", tc.p, got, tc.want)
		}
	}
}
