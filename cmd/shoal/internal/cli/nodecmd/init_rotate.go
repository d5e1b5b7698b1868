package nodecmd

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// During a rotation, these folders have ca.crt, ca.key and gossip.key of before and after. No host begins like them.
const (
	oldSecrets = "_old"
	newSecrets = "_new"
)

// rotationSteps says for each step which secrets the nodes accept. The first signs and encrypts. Nodes that are one step
// apart accept each other. The files follow from the step alone, so a step can be repeated, and add undoes switch.
var rotationSteps = map[string]struct {
	accepted     []string
	advice, next string
}{
	"add": {[]string{oldSecrets, newSecrets}, "Give %s, which has the old CA and the new one, to every device and other client.", "switch"},
	"switch": {[]string{newSecrets, oldSecrets}, "Nodes then use the new CA. If clients lack %s and cannot connect, go back with --rotate add.\n" +
		"The next step deletes the old CA. Take it only when all clients have connected anew, and shoal health names no failed handshakes of theirs.", "finish"},
	"finish": {[]string{newSecrets}, "%s has only the new CA now. Clients may drop the old one.", ""},
}

func checkRotation(step string) error {
	if step != "" && step != "add" && step != "switch" {
		return fmt.Errorf("rotation %q: want add or switch", step)
	}
	return nil
}

// rotate takes one step of replacing the CA and the gossip key, in the folders of all nodes.
func (d clusterDir) rotate(name, keyType string, out, notes io.Writer) error {
	step, isKnown := rotationSteps[name]
	if !isKnown {
		return cli.Usage(fmt.Errorf("--rotate %q: want add, switch or finish", name))
	}
	plan, err := d.readPlan()
	if err != nil {
		return err
	}
	switch {
	case len(plan.Hosts) == 0:
		return cli.Usage(fmt.Errorf("--rotate: %s is missing; name the cluster's folder with --dir", d.path(planFile)))
	case plan.Rotation == "" && name != "add":
		return cli.Usage(fmt.Errorf("--rotate %s: no rotation is under way; it begins with --rotate add", name))
	case plan.Rotation == "add" && name == "finish":
		return cli.Usage(errors.New("--rotate finish: the nodes still use the old CA; the next step is --rotate switch"))
	case plan.Rotation == "switch" && name == "add" && !d.has(oldSecrets, "ca.key"):
		return fmt.Errorf("--rotate add: %s is missing, and going back to the old CA needs it", d.path(oldSecrets, "ca.key"))
	}
	all, err := plan.nodes()
	if err != nil {
		return err
	}
	if err := d.writeEnv(all, nil, nil, notes); err != nil {
		return err
	}
	if plan.KeyType = cmp.Or(keyType, plan.KeyType); plan.Rotation == "" {
		if err := d.beginRotation(plan); err != nil {
			return err
		}
	}
	if err := d.writeAccepted(".", step.accepted); err != nil {
		return err
	}
	if key := filepath.Join(step.accepted[0], "ca.key"); d.has(key) || name != "add" {
		if err := d.copy(key, "ca.key", 0o600); err != nil {
			return err
		}
	}
	unused := d.path(oldSecrets, "ca.crt")
	if name == "add" {
		unused = d.path(newSecrets, "ca.crt")
	}
	for i := range all {
		n := &all[i]
		if !d.has(n.Folder) {
			fmt.Fprintf(notes, "note: %s is missing; if that node still runs, write its folder with shoal init %s\n", d.path(n.Folder), n.Host)
			continue
		}
		err := d.writeAccepted(n.Folder, step.accepted)
		lacksPair := !d.has(n.Folder, "node.crt") || !d.has(n.Folder, "node.key") // a renewal was begun
		if err == nil && (lacksPair || isSignedBy(d.path(n.Folder, "node.crt"), unused)) {
			if err = d.certify(n, plan); err != nil && lacksPair && name == "add" { // the old CA has expired, or its key is lost
				fmt.Fprintf(notes, "note: %s gets node.crt and node.key with --rotate switch; for now, copy the other two files\n", d.path(n.Folder))
				continue
			}
		}
		if err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	if plan.Rotation = name; name == "finish" {
		plan.Rotation = ""
	}
	if err := d.writePlan(plan); err != nil {
		return err
	}
	if name == "finish" {
		if err := d.removeRotation(); err != nil {
			return err
		}
	}
	text := "Copy ca.crt, gossip.key, node.crt and node.key from each node's folder to its machine.\nGo on only if, 30 seconds later, shoal health does not say that nodes disagree.\n"
	text += fmt.Sprintf(step.advice+"\n", d.path("ca.crt"))
	if step.next != "" {
		text += fmt.Sprintf("\nThe next step is:\n\n    shoal init --dir %s --rotate %s\n", value.ShellWord(d.path()), step.next)
	}
	_, err = io.WriteString(out, text)
	return err
}

// beginRotation keeps the present secrets, and makes the next ones. It does without ca.key, whose loss may be the reason.
func (d clusterDir) beginRotation(plan *clusterPlan) error {
	if err := d.checkSecrets(false); err != nil {
		return err
	}
	present := readCertificates(d.path("ca.crt"))
	if len(present) == 0 {
		return fmt.Errorf("%s has no certificate: restore it from the folder of a node", d.path("ca.crt"))
	}
	if err := d.removeRotation(); err != nil { // of a run that was interrupted
		return err
	}
	if err := os.Mkdir(d.path(oldSecrets), 0o700); err != nil {
		return err
	}
	keyType := keyTypes[plan.KeyType]
	if keyType == 0 && present[0].PublicKeyAlgorithm == x509.RSA {
		keyType = x509.RSA
	}
	err := errors.Join(
		d.write(filepath.Join(oldSecrets, "ca.crt"), encodeCertificates(present[:1]), 0o644),
		d.copy("gossip.key", filepath.Join(oldSecrets, "gossip.key"), 0o600),
		trust.CreateAuthority(d.path(newSecrets), cmp.Or(keyType, x509.ECDSA)),
	)
	if err == nil && d.has("ca.key") {
		err = d.copy("ca.key", filepath.Join(oldSecrets, "ca.key"), 0o600)
	}
	if err == nil {
		_, err = trust.Create(d.path(newSecrets), nil, certificateValidity)
	}
	if err != nil {
		return err
	}
	plan.Rotation = "add"
	return d.writePlan(plan)
}

func (d clusterDir) removeRotation() error {
	return errors.Join(os.RemoveAll(d.path(oldSecrets)), os.RemoveAll(d.path(newSecrets)))
}

// writeAccepted writes ca.crt and gossip.key of a folder. CAs that the operator has added stay.
func (d clusterDir) writeAccepted(folder string, accepted []string) error {
	others := readCertificates(d.path(folder, "ca.crt"))
	var cas []*x509.Certificate
	ours := map[string]*x509.Certificate{}
	for _, from := range []string{oldSecrets, newSecrets} {
		found := readCertificates(d.path(from, "ca.crt"))
		if len(found) == 0 {
			return fmt.Errorf("%s is missing or damaged: put it back, because the rotation needs it", d.path(from, "ca.crt"))
		}
		ours[from], others = found[0], slices.DeleteFunc(others, found[0].Equal)
	}
	var keys strings.Builder
	for _, from := range accepted {
		key, err := os.ReadFile(d.path(from, "gossip.key"))
		if err != nil {
			return err
		}
		if !utf8.Valid(key) { // only a file with one key may have its raw bytes
			key = base64.StdEncoding.AppendEncode(nil, key)
		}
		fmt.Fprintf(&keys, "%s\n", bytes.TrimSpace(key))
		cas = append(cas, ours[from])
	}
	return errors.Join(
		d.write(filepath.Join(folder, "ca.crt"), encodeCertificates(append(cas, others...)), 0o644),
		d.write(filepath.Join(folder, "gossip.key"), keys.String(), 0o600),
	)
}

// readCertificates returns those of a file that can be read.
func readCertificates(path string) (list []*x509.Certificate) {
	text, _ := filewatch.ReadPEM(path)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			list = append(list, cert)
		}
	}
	return list
}

func encodeCertificates(list []*x509.Certificate) (text string) {
	for _, cert := range list {
		text += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}))
	}
	return text
}

// isSignedBy reports whether a CA of one file has signed a certificate of the chain in another.
func isSignedBy(chainFile, caFile string) bool {
	cas := readCertificates(caFile)
	return slices.ContainsFunc(readCertificates(chainFile), func(cert *x509.Certificate) bool {
		return slices.ContainsFunc(cas, func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil })
	})
}
