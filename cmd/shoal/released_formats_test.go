package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

const releasedFormats = "../../cluster/internal/network/compat/released.txt"

// storedProtos are the files with the messages of logs and state files.
var storedProtos = []string{
	"stream.proto", "directory.proto", "message.proto", "directory_rows.proto", "shard_rows.proto", "users.proto", "history.proto", "room.proto",
	"erase.proto",
}

// onlyInCalls are their messages that nothing stores. If they were listed, nodes would strip their fields during an upgrade.
var onlyInCalls = []string{
	"HistoryRequest", "HistoryReply", "HistoryInfo", "HistoryUnread", "HistoryReaders", "HistoryOutlook", "HistorySource",
	"HoldingsRequest", "HoldingsReply", "Holding",
	"Erasure", "EraseStep", "EraseRequest", "EraseCursor", "EraseReply", "EraseCounts", "HistoryCount", "EraseProgress",
}

// presentNames has the released numbers that have another name today. Nodes look them up by that.
var presentNames = strings.NewReplacer("QUEUE_POLICY_DROP_OLDEST = 0", "QUEUE_POLICY_DEFAULT = 0")

// TestReleasedFormats: what nodes take for the formats of the releases is what the releases have.
// With -update it writes the list, from their sources.
func TestReleasedFormats(t *testing.T) {
	t.Parallel()
	want := "# What each released format adds to logs and state files: format, message or enum, members.\n" +
		"# Written by: go test ./cmd/shoal -run TestReleasedFormats -update\n"
	before := map[string][]string{}
	for _, r := range releasetest.All {
		now := map[string][]string{}
		for _, file := range storedProtos {
			text, err := os.ReadFile(filepath.Join(r.Source(t), "proto", file))
			if r != releasetest.Latest() && os.IsNotExist(err) {
				continue
			}
			must(err)
			addMembers(now, presentNames.Replace(string(text)))
			for _, m := range protoImport.FindAllStringSubmatch(string(text), -1) {
				if !slices.Contains(storedProtos, m[1]) {
					t.Fatalf("%s imports %s: add it to storedProtos", file, m[1])
				}
			}
		}
		maps.DeleteFunc(now, func(owner string, _ []string) bool { return slices.Contains(onlyInCalls, owner) })
		for _, owner := range slices.Sorted(maps.Keys(now)) {
			old, existed := before[owner]
			added := slices.DeleteFunc(slices.Clone(now[owner]), func(m string) bool { return slices.Contains(old, m) })
			if len(added) > 0 || !existed {
				want += strings.Join(append([]string{fmt.Sprint(r.LogEntries), owner}, added...), " ") + "\n"
			}
		}
		before = now
	}
	if *update {
		must(os.WriteFile(releasedFormats, []byte(want), 0o644))
	}
	if string(mustRead(releasedFormats)) != want {
		t.Errorf("%s differs from the releases: run go test ./cmd/shoal -run TestReleasedFormats -update", releasedFormats)
	}
}

var (
	protoImport  = regexp.MustCompile(`(?m)^import "(.*)"`)
	protoComment = regexp.MustCompile(`//.*`)
	protoToken   = regexp.MustCompile(`(?:message|enum) (\w+) \{|(\w+) = \d+|\}`)
)

// addMembers adds the messages and enums of a .proto file, with their fields and values.
func addMembers(to map[string][]string, source string) {
	var open []string
	for _, token := range protoToken.FindAllStringSubmatch(protoComment.ReplaceAllString(source, ""), -1) {
		switch owner, member := token[1], token[2]; {
		case owner != "":
			if len(open) > 0 { // two messages may each have an enum of this name
				owner = open[len(open)-1] + "." + owner
			}
			open, to[owner] = append(open, owner), nil
		case member != "":
			to[open[len(open)-1]] = append(to[open[len(open)-1]], member)
		default:
			open = open[:len(open)-1]
		}
	}
}
