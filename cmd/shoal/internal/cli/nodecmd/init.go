package nodecmd

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/x509"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"text/template"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

var (
	//go:embed initfiles/shoal.yaml.tmpl
	nodeConfigText string
	//go:embed initfiles/rules.yaml
	initialRules string
)

const (
	planFile = "nodes.yaml"
	// certificateValidity is the longest that Apple's systems accept.
	certificateValidity = 825 * 24 * time.Hour
)

// operatorFiles lie beside the nodes' folders.
var operatorFiles = []string{planFile, "ca.crt", "ca.key", "gossip.key", secretsKeyFile, "token", "rules.yaml", "env"}

// sharedFiles are the operator's files of which each node has a copy.
var sharedFiles = []struct {
	from, to string
	mode     fs.FileMode
}{{"ca.crt", "ca.crt", 0o644}, {"gossip.key", "gossip.key", 0o600}, {"token", "tokens", 0o600}, {"rules.yaml", "rules.yaml", 0o644}}

// Init writes the files of a secure cluster.
func Init() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init HOST...",
		Short: "Write the configuration and the certificates of a secure cluster",
		Long: `Write the configuration and the certificates of a secure cluster.

HOST is the name or address at which clients and other nodes reach a node. Repeat a
host to run several nodes on it, each with the next ports:

  shoal init 10.0.0.1 10.0.0.2 10.0.0.3
  shoal init localhost localhost localhost

Each node gets a folder in --dir, which you copy to its machine. Clients need TLS and
a user of the cluster. Members of the group "devices" may publish below devices/USER,
those of "gateways" too, at a higher rate, and those of "applications" may read that.
The other files are for you: ca.key signs certificates, token opens the console, and
env points a shell's commands to the cluster.

Run it again with a new host to add a node, also to env. Your edits stay. To renew a
certificate, which lasts 825 days, delete node.crt and node.key in the node's folder,
run it with that host, and copy the two files. The node needs no restart.
A key that you have added to one secrets.key in --dir gets into all of them.

--move is for machines that keep their disks and get other addresses. Their nodes keep
their names, and their folders are renamed. Stop these nodes first. It takes no HOST:

  shoal init --move 10.0.0.1=10.9.0.1,10.0.0.2=10.9.0.2,10.0.0.3=10.9.0.3

--rotate replaces the CA and the gossip key in three steps, and takes no HOST. Each
step says what to do before the next.`,
	}
	dir := cmd.Flags().String("dir", "shoal-cluster", "directory for the files; keep it private, and keep it for later nodes")
	aliases := cmd.Flags().StringSlice("alias", nil, "further name or address for new certificates, such as that of a load balancer")
	keyType := cmd.Flags().String("key-type", "", "key of new certificates: ecdsa, or rsa for devices without ECDSA (default: as before, or ecdsa)")
	step := cmd.Flags().String("rotate", "", "step of replacing the CA and the gossip key: add, then switch, then finish")
	anew := cmd.Flags().Bool("new-cluster", false, "all machines are lost: the hosts create a new cluster, with the same CA and token")
	moves := cmd.Flags().StringSlice("move", nil, "OLD=NEW: the machine of host OLD is now host NEW, with its disk")
	cmd.Args = func(cmd *cobra.Command, hosts []string) error {
		if cmd.Flags().Changed("rotate") || cmd.Flags().Changed("move") {
			return nil
		}
		return cobra.MinimumNArgs(1)(cmd, hosts)
	}
	cmd.RunE = func(cmd *cobra.Command, hosts []string) error {
		if *dir == "" {
			return cli.Usage(errors.New("--dir is empty: name a directory, or leave it out"))
		}
		if cmd.Flags().Changed("move") {
			if len(hosts)+len(*aliases) > 0 || *anew || cmd.Flags().Changed("rotate") || *keyType != "" {
				return cli.Usage(errors.New("--move takes no HOST and no other change; separate several moves by commas: --move OLD=NEW,OLD=NEW"))
			}
			return clusterDir(*dir).move(*moves, cmd.OutOrStdout(), cmd.ErrOrStderr())
		}
		if err := errors.Join(normalizeHosts("HOST", hosts), normalizeHosts("--alias", *aliases), checkKeyType("--key-type", strings.ToLower(*keyType))); err != nil {
			return cli.Usage(err)
		}
		if !cmd.Flags().Changed("rotate") {
			return clusterDir(*dir).init(hosts, *aliases, strings.ToLower(*keyType), *anew, cmd.OutOrStdout(), cmd.ErrOrStderr())
		}
		if len(hosts)+len(*aliases) > 0 || *anew {
			return cli.Usage(errors.New("--rotate changes the files of all nodes: give it no HOST, --alias or --new-cluster"))
		}
		return clusterDir(*dir).rotate(strings.ToLower(*step), strings.ToLower(*keyType), cmd.OutOrStdout(), cmd.ErrOrStderr())
	}
	return cmd
}

func normalizeHosts(what string, hosts []string) (err error) {
	for i := range hosts {
		if hosts[i], err = normalHost(hosts[i]); err != nil {
			return fmt.Errorf("%s %w", what, err)
		}
	}
	return nil
}

// clusterDir is the directory that init fills. A run that was interrupted can be repeated, because each
// step writes only what is missing.
type clusterDir string

func (d clusterDir) path(names ...string) string {
	return filepath.Join(append([]string{string(d)}, names...)...)
}

func (d clusterDir) has(names ...string) bool {
	_, err := os.Lstat(d.path(names...))
	return err == nil
}

func (d clusterDir) init(hosts, aliases []string, keyType string, anew bool, out, notes io.Writer) error {
	plan, err := d.readPlan()
	if err != nil {
		return err
	}
	isNew := len(plan.Hosts) == 0
	var lost []plannedNode
	if anew && isNew {
		return cli.Usage(fmt.Errorf("--new-cluster: %s is missing; name the kept folder with --dir, or leave the flag out for a new CA", d.path(planFile)))
	} else if anew {
		if lost, err = plan.startAnew(hosts); err != nil {
			return err
		}
	}
	known := len(plan.Hosts)
	positions := plan.include(hosts)
	plan.KeyType = cmp.Or(keyType, plan.KeyType)
	for _, alias := range aliases {
		if !slices.Contains(plan.Aliases, alias) {
			plan.Aliases = append(plan.Aliases, alias)
		}
	}
	all, err := plan.nodes()
	if err != nil {
		return cli.Usage(err)
	}
	if err := d.checkUnused(all[known:], lost, isNew); err != nil {
		return cli.Usage(err)
	}
	signs := len(all) > known || slices.ContainsFunc(positions, func(at int) bool { return !d.has(all[at].Folder, "node.crt") })
	if isNew {
		err = d.writeSecrets(keyTypes[plan.KeyType])
	} else {
		err = d.checkSecrets(signs)
	}
	if err == nil && signs {
		err = d.checkAuthority(notes)
	}
	if err == nil {
		err = d.shareSecretsKeys(all[:known], lost, notes)
	}
	if err == nil && lost != nil {
		if err = d.provideSecretsKey(notes); err == nil {
			err = d.putAway(lost, "the lost nodes", notes)
		}
	}
	if err == nil { // before the plan, or a repeated run would not know that the nodes are new
		err = d.writeEnv(all, all[known:], lost, notes)
	}
	if err == nil {
		err = d.writePlan(plan)
	}
	if err == nil {
		err = d.writeIfMissing("rules.yaml", plan.rules(), 0o644)
	}
	if err != nil {
		return err
	}

	var report bytes.Buffer
	table := tabwriter.NewWriter(&report, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "FOLDER\tCLIENTS\tCONSOLE\tFILES")
	for _, at := range positions {
		n := &all[at]
		written, err := d.writeNode(n, plan)
		if err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
		fmt.Fprintf(table, "%s\tmqtts://%s\thttps://%s\t%s\n", d.path(n.Folder), n.Dial.MQTTS, n.Dial.HTTP, written)
		if ca := d.path(n.Folder, "ca.crt"); !isSignedBy(d.path(n.Folder, "node.crt"), ca) {
			fmt.Fprintf(notes, "note: no CA in %s has signed node.crt beside it, so the node would not start with these files\n", ca)
		}
		if len(aliases) > 0 && !(trust.Wanted{Name: "node", Hosts: aliases}).Serves(d.path(n.Folder), 0) {
			fmt.Fprintf(notes, "note: %s lacks the alias: delete it and node.key, and run this again\n", d.path(n.Folder, "node.crt"))
		}
		if key := keyTypes[keyType]; key != 0 && !(trust.Wanted{Name: "node", Key: key}).Serves(d.path(n.Folder), 0) {
			fmt.Fprintf(notes, "note: %s has no %v key: delete it and node.key, and run this again\n", d.path(n.Folder, "node.crt"), key)
		}
	}
	table.Flush()
	if keyTypes[keyType] == x509.RSA && (trust.Wanted{Name: "ca", Key: x509.ECDSA}).Serves(d.path(), 0) {
		fmt.Fprintf(notes, "note: %s has an ECDSA key, whose signatures devices must still verify; if they cannot, choose another --dir for a new cluster\n", d.path("ca.crt"))
	}
	if len(all) > known {
		d.writeNextSteps(&report, &all[known], isNew)
		if known > 0 {
			fmt.Fprintln(&report, "\nNew nodes join the running cluster. If all of its machines are lost, run this again with --new-cluster.\n"+
				"If these are its machines with new addresses, run it again with --move OLD=NEW.")
		}
		writeNotes(notes, plan, all)
	}
	if anew {
		fmt.Fprintln(&report, "\nIf you have a backup, add --await-restore on each node, and then run: shoal restore FILE")
	}
	_, err = report.WriteTo(out)
	return err
}

// readPlan returns an empty plan for a new directory. It puts back the folders of an interrupted move.
func (d clusterDir) readPlan() (*clusterPlan, error) {
	plan := new(clusterPlan)
	if info, err := os.Stat(d.path()); err == nil && !info.IsDir() {
		return nil, cli.Usage(fmt.Errorf("--dir %s: is a file; want a directory", d))
	}
	text, err := filewatch.ReadText(d.path(planFile))
	if errors.Is(err, fs.ErrNotExist) {
		return &clusterPlan{Edition: newestEdition}, nil
	} else if err != nil {
		return nil, err
	}
	if err = yaml.Unmarshal(text, plan); err == nil && (plan.Founders < 1 || plan.Founders > len(plan.Hosts)) {
		err = errors.New("want a list of hosts, and the number of founders among them")
	}
	if err = errors.Join(err, normalizeHosts("host", plan.Hosts), normalizeHosts("alias", plan.Aliases), checkKeyType("key-type", plan.KeyType), checkRotation(plan.Rotation), checkNames(plan.Names)); err != nil {
		return nil, fmt.Errorf("%s: %w; restore that file, or choose another --dir for a new cluster", d.path(planFile), err)
	}
	return plan, d.placeFolders(plan)
}

// checkUnused keeps init from taking somebody else's files for its own. It does take the CA and the
// gossip key of "shoal cluster secrets".
func (d clusterDir) checkUnused(added, lost []plannedNode, isNew bool) error {
	var names []string
	if isNew {
		names = []string{"env", "rules.yaml"}
	}
	for _, n := range added {
		if !slices.ContainsFunc(lost, func(m plannedNode) bool { return m.Folder == n.Folder }) {
			names = append(names, n.Folder)
		}
	}
	for _, name := range names {
		if d.has(name) {
			return fmt.Errorf("%s exists, but %s does not know it: move it away, or choose another --dir", d.path(name), d.path(planFile))
		}
	}
	return nil
}

func (d clusterDir) writeSecrets(key x509.PublicKeyAlgorithm) error {
	if err := trust.CreateAuthority(d.path(), cmp.Or(key, x509.ECDSA)); err != nil {
		return err
	}
	if _, err := trust.Create(d.path(), nil, certificateValidity); err != nil {
		return err
	}
	return errors.Join(d.writeSecretsKey(), d.writeIfMissing("token", rand.Text()+"\n", 0o600))
}

// checkSecrets reports a missing secret of an existing cluster. Its nodes would not accept a new one.
func (d clusterDir) checkSecrets(signs bool) error {
	needed := []string{"ca.crt", "gossip.key", "token"}
	if signs {
		needed = append(needed, "ca.key")
	}
	for _, name := range needed {
		if !d.has(name) {
			return fmt.Errorf("%s is missing: put it back, because the cluster's nodes would not accept a new one", d.path(name))
		}
	}
	return nil
}

// checkAuthority says so if the CA ends before a new certificate should.
func (d clusterDir) checkAuthority(notes io.Writer) error {
	end, err := trust.AuthorityEnd(d.path())
	if err != nil {
		return err
	}
	const day, remedy = 24 * time.Hour, `replace the CA, beginning with "shoal init --rotate add"`
	switch left := time.Until(end); {
	case left <= 0:
		return fmt.Errorf("%s expired on %s, so nobody would accept what it signs: %s", d.path("ca.crt"), end.Format(time.DateOnly), remedy)
	case left < certificateValidity:
		fmt.Fprintf(notes, "note: %s expires on %s, so new certificates last only %d days instead of %d: %s\n",
			d.path("ca.crt"), end.Format(time.DateOnly), left.Round(day)/day, certificateValidity/day, remedy)
	}
	return nil
}

// putAway moves the folders of a lost cluster aside, with a copy of its plan. They may have edits, and new nodes may
// have their names.
func (d clusterDir) putAway(lost []plannedNode, whose string, notes io.Writer) error {
	name := "_lost" // no host begins like this
	for i := 2; d.has(name); i++ {
		name = "_lost-" + strconv.Itoa(i)
	}
	if err := os.Mkdir(d.path(name), 0o700); err != nil {
		return err
	}
	if err := d.copy(planFile, filepath.Join(name, planFile), 0o644); err != nil {
		return err
	}
	for _, n := range lost {
		if err := os.Rename(d.path(n.Folder), d.path(name, n.Folder)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	fmt.Fprintf(notes, "note: the folders of %s are now in %s; the new nodes have none of your edits to them\n", whose, d.path(name))
	return nil
}

func (d clusterDir) writePlan(plan *clusterPlan) error {
	text, err := yaml.Marshal(plan)
	if err != nil {
		return err
	}
	return d.write(planFile, "# The nodes that shoal init has written. It needs this file to add one.\n"+string(text), 0o644)
}

// certify gives a node a new certificate and key.
func (d clusterDir) certify(n *plannedNode, plan *clusterPlan) error {
	wanted := trust.Wanted{Name: filepath.Join(n.Folder, "node"), Hosts: plan.certificateHosts(n), Key: keyTypes[plan.KeyType]}
	_, err := trust.Certify(d.path(), []trust.Wanted{wanted}, certificateValidity)
	return err
}

// writeNode fills the folder of a node, and says what it has written.
func (d clusterDir) writeNode(n *plannedNode, plan *clusterPlan) (string, error) {
	folder, isNew := clusterDir(d.path(n.Folder)), !d.has(n.Folder)
	if err := os.MkdirAll(folder.path(), 0o700); err != nil {
		return "", err
	}
	var written []string
	if n.gotSecretsKeys {
		written = append(written, secretsKeyFile)
	}
	switch hasCert, hasKey := folder.has("node.crt"), folder.has("node.key"); {
	case hasCert != hasKey:
		return "", fmt.Errorf("%s has only one of node.crt and node.key: delete it to get a new pair", folder)
	case !hasCert:
		if err := d.certify(n, plan); err != nil {
			return "", err
		}
		written = append(written, "node.crt", "node.key")
	}
	for _, f := range sharedFiles {
		if folder.has(f.to) {
			continue
		}
		if err := d.copy(f.from, filepath.Join(n.Folder, f.to), f.mode); err != nil {
			return "", err
		}
		written = append(written, f.to)
	}
	if n.HasUsersCA = d.has(trust.UsersCAFile); n.HasUsersCA && !folder.has(trust.UsersCAFile) {
		if err := d.copy(trust.UsersCAFile, filepath.Join(n.Folder, trust.UsersCAFile), 0o644); err != nil {
			return "", err
		}
		written = append(written, trust.UsersCAFile)
	}
	// A cluster from release 0.4.0 has no such key, and then its new nodes must have none either.
	if n.HasSecretsKey = d.has(secretsKeyFile); n.HasSecretsKey && !folder.has(secretsKeyFile) {
		if err := d.copy(secretsKeyFile, filepath.Join(n.Folder, secretsKeyFile), 0o600); err != nil {
			return "", err
		}
		written = append(written, secretsKeyFile)
	}
	if !folder.has("shoal.yaml") {
		var text strings.Builder
		nodeConfig := template.Must(template.New("").Funcs(template.FuncMap{"yaml": yamlWord}).Parse(nodeConfigText))
		if err := nodeConfig.Execute(&text, n); err != nil {
			return "", err
		}
		if err := folder.write("shoal.yaml", text.String(), 0o644); err != nil {
			return "", err
		}
		written = append(written, "shoal.yaml")
	}
	switch {
	case isNew:
		return "new", nil
	case written == nil:
		return "unchanged", nil
	}
	return "new " + strings.Join(written, ", "), nil
}

func (d clusterDir) writeIfMissing(name, text string, mode fs.FileMode) error {
	if d.has(name) {
		return nil
	}
	return d.write(name, text, mode)
}

func (d clusterDir) copy(from, to string, mode fs.FileMode) error {
	text, err := os.ReadFile(d.path(from))
	if err != nil {
		return err
	}
	return d.write(to, string(text), mode)
}

// write makes a file appear whole or not at all, because the next run would keep a part of it.
func (d clusterDir) write(name, text string, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(d.path(name)), ".new-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // after the rename there is nothing to remove
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", d.path(name), err)
	}
	return os.Rename(f.Name(), d.path(name))
}

func (d clusterDir) writeNextSteps(w io.Writer, first *plannedNode, isNew bool) {
	if isLoopback(first.Host) {
		fmt.Fprintf(w, "\nStart each new node:\n\n    shoal serve --config %s\n", value.ShellWord(d.path(first.Folder, "shoal.yaml")))
	} else {
		fmt.Fprintf(w, "\nCopy each new folder to its machine, and start the node there:\n\n    shoal serve --config %s/shoal.yaml\n", first.Folder)
	}
	if !isNew {
		return
	}
	env := d.path("env")
	if env == "env" { // the shell would look for it in PATH
		env = "./env"
	}
	fmt.Fprintf(w, `
When the nodes are ready, add a device and let it publish:

    . %s
    secret=$(shoal user add sensor-1 --group devices)
    shoal pub -u sensor-1 -P "$secret" -q 1 -r -t devices/sensor-1/temp -m 21.5

The console asks for the token in %s. Browsers and devices need %s.
Keep %s safe, and off the nodes: it signs their certificates.
`, value.ShellWord(env), d.path("token"), d.path("ca.crt"), d.path("ca.key"))
}

func writeNotes(notes io.Writer, plan *clusterPlan, all []plannedNode) {
	if len(all) == 2 {
		fmt.Fprintln(notes, "note: a cluster of two nodes does not survive the loss of one; add a third")
	}
	if plan.Founders == 1 && len(all) > 1 {
		fmt.Fprintf(notes, "note: once the cluster runs, add \"join: %s\" to the configuration of %s; without it, that node creates another cluster if it loses its disk\n",
			all[1].Dial.Gossip, all[0].Name)
	}
}

var plainWord = lazyregexp.New(`^[\w./][\w./:,-]*$`)

// yamlWord quotes a name or an address if YAML would read it as something else.
func yamlWord(s string) string {
	if plainWord.MatchString(s) && s != "null" && !strings.Contains(s, "::") {
		return s
	}
	return strconv.Quote(s)
}
