package nodecmd

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// addressLists are the variables of the file env that have an address of each node.
var addressLists = []addressList{
	{"SHOAL_API_ADDR", func(n *plannedNode) string { return "https://" + n.Dial.HTTP }},
	{"SHOAL_BROKER", func(n *plannedNode) string { return "mqtts://" + n.Dial.MQTTS }},
}

type addressList struct {
	variable string
	address  func(*plannedNode) string
}

func (l addressList) of(nodes []plannedNode) (addresses []string) {
	for i := range nodes {
		addresses = append(addresses, l.address(&nodes[i]))
	}
	return addresses
}

// writeEnv writes the file env for all nodes. If it exists, only the folder's place and the addresses of added and lost
// nodes change.
func (d clusterDir) writeEnv(all, added, lost []plannedNode, notes io.Writer) error {
	absolute, err := filepath.Abs(d.path())
	if err != nil {
		return err
	}
	if !d.has("env") {
		return d.createEnv(all, absolute)
	}
	path, err := filepath.EvalSymlinks(d.path("env"))
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text := relocateEnv(string(data), absolute, notes)
	for _, l := range addressLists {
		if len(added) == 0 {
			break
		}
		edited, kept, isEdited := l.edit(text, added, lost)
		switch text = edited; {
		case !isEdited:
			fmt.Fprintf(notes, "note: %s has no plain list in %s: add %s yourself\n", d.path("env"), l.variable, strings.Join(l.of(added), ","))
		case len(lost) > 0 && len(kept) > 0:
			fmt.Fprintf(notes, "note: %s still has %s in %s: remove what leads to the former nodes, or commands may reach these\n",
				d.path("env"), strings.Join(kept, ","), l.variable)
		}
	}
	if text == string(data) {
		return nil
	}
	return clusterDir(filepath.Dir(path)).write(filepath.Base(path), text, info.Mode().Perm())
}

// edit changes the last line that sets the variable, unless the shell would compute its value. New addresses come
// first: commands try them in order, and the oldest machines are the first to be gone. It also returns the addresses that stay.
func (l addressList) edit(text string, added, lost []plannedNode) (_ string, kept []string, isEdited bool) {
	lines := regexp.MustCompile(`(?m)^[ \t]*(?:export[ \t]+)?`+l.variable+`=(.*)$`).FindAllStringSubmatchIndex(text, -1)
	if lines == nil {
		return text, nil, false
	}
	start, end := lines[len(lines)-1][2], lines[len(lines)-1][3]
	word := literalValue.FindStringSubmatch(text[start:end])
	if word == nil {
		return text, nil, false
	}
	list, gone := l.of(added), l.of(lost)
	for address := range strings.SplitSeq(strings.Trim(word[1], `'"`), ",") {
		if address = strings.TrimSpace(address); address != "" && !slices.Contains(list, address) && !slices.Contains(gone, address) {
			list = append(list, address)
		}
	}
	return text[:start] + value.ShellWord(strings.Join(list, ",")) + text[start+len(word[1]):], list[len(added):], true
}

// literalValue matches a word of the shell that expands to nothing else.
var literalValue = lazyregexp.New(`^('[^']*'|"[^"$\\` + "`" + `]*"|[\w./:,@%\[\]-]*)(?:$|[\s;])`)

func (d clusterDir) createEnv(all []plannedNode, absolute string) error {
	env := `# ". ./env" points the commands of a shell to this cluster.` + "\n" + folderLines(absolute)
	for _, l := range addressLists {
		env += "export " + l.variable + "=" + value.ShellWord(strings.Join(l.of(all), ",")) + "\n"
	}
	for _, f := range envFiles {
		env += f.line() + "\n"
	}
	return d.write("env", env, 0o644)
}
