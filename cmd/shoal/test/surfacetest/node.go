package surfacetest

import (
	"bufio"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// node is a cluster of one node, in a child process.
type node struct {
	process *exec.Cmd
	url     string
}

var readyLine = regexp.MustCompile(`msg=ready .*\bhttp=(\S+)`)

// startNode runs the command serve of the present program with its files in the directory temp,
// and waits until the node is ready.
func startNode(temp string) (*node, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	// Only a node with a certificate has the metric of its expiry.
	certificate := filepath.Join(temp, "tls.pem")
	if err := writeCertificate(certificate); err != nil {
		return nil, err
	}
	n := &node{process: exec.Command(self, "serve", "--node-id=a", "--data-dir="+filepath.Join(temp, "data"), "--shards=1", "--log-format=text",
		"--mqtt-addr=127.0.0.1:0", "--mqtts-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0", "--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0",
		"--tls-cert="+certificate, "--tls-key="+certificate)}
	n.process.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SHOAL_") })
	stderr, err := n.process.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := n.process.Start(); err != nil {
		return nil, err
	}
	var log strings.Builder
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		if m := readyLine.FindStringSubmatch(lines.Text()); m != nil {
			n.url = "http://" + m[1]
			go io.Copy(io.Discard, stderr) // ends with the process
			return n, nil
		}
		fmt.Fprintln(&log, lines.Text())
	}
	n.kill()
	return nil, fmt.Errorf("the node ended before it was ready:\n%s", &log)
}

func (n *node) kill() {
	_ = n.process.Process.Kill()
	_ = n.process.Wait()
}

func (n *node) get(path string) (status int, body string, err error) {
	answer, err := http.Get(n.url + path)
	if err != nil {
		return 0, "", err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	return answer.StatusCode, string(text), err
}

// writeCertificate writes a self-signed certificate and its key to one file.
func writeCertificate(path string) error {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return err
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	return os.WriteFile(path, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600)
}
