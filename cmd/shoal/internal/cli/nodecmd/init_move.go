package nodecmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// hostMoves has the new host for each old one.
type hostMoves map[string]string

func parseMoves(args []string) (hostMoves, error) {
	moves, taken := hostMoves{}, map[string]bool{}
	for _, arg := range args {
		pair := strings.Split(arg, "=")
		if len(pair) != 2 {
			return nil, fmt.Errorf("--move %q: want OLD=NEW, such as 10.0.0.1=10.9.0.1", arg)
		}
		pair[0], pair[1] = strings.TrimSpace(pair[0]), strings.TrimSpace(pair[1])
		if err := normalizeHosts("--move", pair); err != nil {
			return nil, err
		}
		if moves[pair[0]] != "" || taken[pair[1]] || pair[0] == pair[1] {
			return nil, fmt.Errorf("--move %s: want each host once as OLD and once as NEW at most, and two different ones", arg)
		}
		moves[pair[0]], taken[pair[1]] = pair[1], true
	}
	if len(moves) == 0 {
		return nil, errors.New("--move is empty: want OLD=NEW, such as 10.0.0.1=10.9.0.1")
	}
	return moves, nil
}

func checkNames(names map[int]string) error {
	for _, name := range names {
		if !hostName.MatchString(name) {
			return fmt.Errorf("%q is not the name of a node", name)
		}
	}
	return nil
}

// move changes the hosts of the plan. A node that is planned for one of the new hosts cannot be there, so it is taken out.
// kept has the others as they were, in their order.
func (p *clusterPlan) move(moves hostMoves) (kept, displaced []plannedNode, err error) {
	before, err := p.nodes()
	if err != nil {
		return nil, nil, err
	}
	isTaken := map[string]bool{}
	for old, host := range moves {
		if isTaken[host] = true; !slices.Contains(p.Hosts, old) {
			return nil, nil, fmt.Errorf("--move %s=%s: no node has the host %s, only %s", old, host, old, strings.Join(p.Hosts, ", "))
		}
	}
	founders := p.Founders
	p.Hosts, p.Names = nil, map[int]string{}
	for i, n := range before {
		host, isMoved := moves[n.Host]
		switch {
		case isMoved:
		case !isTaken[n.Host]:
			host = n.Host
		case i < founders:
			return nil, nil, fmt.Errorf("--move: node %s has the host %s: move that one too, or choose another address", n.Name, n.Host)
		default:
			displaced = append(displaced, n)
			continue
		}
		if n.Name != host {
			p.Names[len(p.Hosts)] = n.Name
		}
		p.Hosts, kept = append(p.Hosts, host), append(kept, n)
	}
	return kept, displaced, nil
}

// move gives nodes other hosts. The plan is written last, so an interrupted run can be repeated.
func (d clusterDir) move(args []string, out, notes io.Writer) error {
	moves, err := parseMoves(args)
	if err != nil {
		return cli.Usage(err)
	}
	plan, err := d.readPlan()
	if err != nil {
		return err
	} else if len(plan.Hosts) == 0 {
		return cli.Usage(fmt.Errorf("--move: %s is missing; name the folder that shoal init has written for this cluster with --dir", d.path(planFile)))
	}
	before, displaced, err := plan.move(moves)
	if err != nil {
		return cli.Usage(err)
	}
	all, err := plan.nodes()
	if err != nil {
		return cli.Usage(err)
	}
	if err := errors.Join(d.checkSecrets(true), d.checkAuthority(notes)); err != nil {
		return err
	}
	if err := d.checkUnused(all, slices.Concat(before, displaced), false); err != nil {
		return cli.Usage(err)
	}
	configs := make([]string, len(all))
	for i := range all { // before anything changes
		if configs[i], err = d.movedConfig(before, all, i); err != nil {
			return err
		}
	}
	if len(displaced) > 0 {
		if err := d.putAway(displaced, "other nodes for the new hosts", notes); err != nil {
			return err
		}
	}
	var report bytes.Buffer
	table := tabwriter.NewWriter(&report, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "FOLDER\tMACHINE\tFILES")
	for i := range all {
		n, files := all[i], "shoal.yaml"
		n.Folder = before[i].Folder
		if n.Host != before[i].Host {
			files, err = "shoal.yaml, node.crt, node.key", d.certify(&n, plan)
		}
		if err == nil {
			err = d.write(filepath.Join(n.Folder, "shoal.yaml"), configs[i], 0o644)
		}
		if err == nil && n.Folder != all[i].Folder {
			err = os.Rename(d.path(n.Folder), d.path(movingPrefix+n.Name))
		}
		if err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", d.path(all[i].Folder), n.Host, files)
	}
	table.Flush()
	if err := errors.Join(d.writeEnv(all, all, slices.Concat(before, displaced), notes), d.writePlan(plan)); err != nil {
		return err
	}
	if err := d.placeFolders(plan); err != nil {
		return err
	}
	fmt.Fprint(&report, "\nOn each machine: stop the node, put these files in place of those that it had, and start it\n"+
		"at its new address. Keep its data directory.\n")
	_, err = report.WriteTo(out)
	return err
}

// movingPrefix and a node's name are its folder while the plan changes, because nodes may swap their hosts.
const movingPrefix = "_moving-"

// placeFolders gives such folders the names that the plan has for them, be it the old plan or the new one.
func (d clusterDir) placeFolders(plan *clusterPlan) error {
	all, _ := plan.nodes() // no move begins with a wrong plan
	for _, n := range all {
		if d.has(movingPrefix + n.Name) {
			if err := os.Rename(d.path(movingPrefix+n.Name), d.path(n.Folder)); err != nil {
				return err
			}
		}
	}
	return nil
}

// movedConfig returns the configuration of a node with new addresses, and with all other edits. It sets values and does not
// translate them, so a second run changes nothing.
func (d clusterDir) movedConfig(before, all []plannedNode, at int) (string, error) {
	was, n := &before[at], &all[at]
	path := d.path(was.Folder, "shoal.yaml")
	data, err := filewatch.ReadText(path)
	if errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("%s is missing: copy it back from the node's machine, or write it again with: shoal init %s", path, was.Host)
	} else if err != nil {
		return "", err
	}
	var values map[string]any
	if err := yaml.Unmarshal(data, &values); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	text := string(data)
	if values["join"] != nil {
		// The former addresses lead to nodes that have not moved yet. And copies of the machines find their originals there.
		var join []string
		for _, other := range slices.Concat(all, before) {
			if other.Name != n.Name {
				join = append(join, other.Dial.Gossip)
			}
		}
		text = setKey(text, "join", yamlSet(append(join, listOf(values["join"])...), n.Dial.Gossip))
	}
	if n.Host != was.Host {
		text = setKey(text, "advertise-host", yamlWord(n.Host))
		// The node may not have run since an earlier move.
		text = setKey(text, "moved-from", yamlSet(append(listOf(values["moved-from"]), was.Host), n.Host))
		if values["host"] == was.Host {
			text = setKey(text, "host", yamlWord(n.Host))
		}
		for _, key := range []string{"mqtt-addr", "mqtts-addr", "ws-addr", "wss-addr", "http-addr", "gossip-addr", "rpc-addr", "advertise-mqtt"} {
			switch host, port, _ := net.SplitHostPort(fmt.Sprint(values[key])); {
			case host == was.Host && (key == "advertise-mqtt" || !isLoopback(host)):
				text = setKey(text, key, yamlWord(net.JoinHostPort(n.Host, port)))
			case host == bindHost(was.Host):
				text = setKey(text, key, yamlWord(net.JoinHostPort(bindHost(n.Host), port)))
			}
		}
	}
	if yaml.Unmarshal([]byte(text), new(map[string]any)) != nil {
		return "", fmt.Errorf("%s: cannot change its addresses: write each key at the start of a line of its own", path)
	}
	return text, nil
}

// listOf returns the items of a key that takes a list or a text with commas.
func listOf(value any) (items []string) {
	switch v := value.(type) {
	case string:
		return strings.Fields(strings.ReplaceAll(v, ",", " "))
	case []any:
		for _, item := range v {
			items = append(items, listOf(item)...)
		}
	}
	return items
}

// yamlSet returns a list that has each item once, except one.
func yamlSet(items []string, except string) string {
	var words []string
	for i, item := range items {
		if item != except && slices.Index(items, item) == i {
			words = append(words, yamlWord(item))
		}
	}
	return "[" + strings.Join(words, ", ") + "]"
}

// setKey gives a key at the top of a YAML text another value, or adds the key.
func setKey(text, key, value string) string {
	line := key + ": " + value
	if at := regexp.MustCompile(`(?m)^` + key + `[ \t]*:.*(\n([ \t]+[^ \t\n#]|[-\]]).*)*`).FindStringIndex(text); at != nil {
		return text[:at[0]] + line + text[at[1]:]
	}
	return strings.TrimSuffix(text, "\n") + "\n" + line + "\n"
}
