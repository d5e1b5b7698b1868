package nodecmd

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// demoConfig is the configuration of the demo, unless the user has one.
const demoConfig = `authentication: [{cluster: {}}]
allow-anonymous: true
`

// readConfig reads the file that all nodes share, so that a mistake is reported once. It returns an empty
// configuration if there is no file.
func (o *devOptions) readConfig(first *devNode) (*config.Config, error) {
	if o.config == "" && o.demo {
		o.config = filepath.Join(o.dataDir, "demo.yaml")
		if err := os.MkdirAll(o.dataDir, 0o700); err != nil {
			return nil, err
		}
		if err := os.WriteFile(o.config, []byte(demoConfig), 0o600); err != nil {
			return nil, err
		}
	}
	if o.config == "" {
		return new(config.Config), nil
	}
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(flags)
	if err := flags.Parse(first.args(devOptions{config: o.config})); err != nil {
		return nil, err
	}
	c, err := config.Load(flags, os.Environ())
	if err != nil {
		return nil, err
	}
	for _, key := range []struct {
		name  string
		isSet bool
	}{
		{"advertise-host", !config.Loopback(net.JoinHostPort(c.AdvertiseHost, "0"))}, {"mqtts-addr", c.MQTTSAddr != ""}, {"wss-addr", c.WSSAddr != ""},
		{"unix-socket", c.UnixSocket != ""}, {"fencing-socket", c.FencingSocket != ""}, {"listeners", len(c.Listeners) > 0}, {"http-tls-cert", c.HTTPTLSCert != ""},
	} {
		if key.isSet {
			return nil, fmt.Errorf("%s: %s: dev chooses the addresses of its three nodes, without TLS; remove this key, or run the nodes with shoal serve", o.config, key.name)
		}
	}
	// The file comes before the defaults of dev.
	if c.Origin("shards") != "default" && !o.isGiven["shards"] {
		o.shards = ""
	}
	if c.Origin("log-level") != "default" && !o.isGiven["log-level"] {
		o.logLevel = ""
	}
	return c, nil
}

// guardConsole generates a token if the consoles listen beyond loopback, where the API answers nobody without one. It
// returns "" if none is needed, or c has one.
func (o *devOptions) guardConsole(c *config.Config) (token string, err error) {
	if o.httpHost == nil || o.httpHost.IsLoopback() || c.HTTPTokenFile != "" {
		return "", nil
	}
	if err := os.MkdirAll(o.dataDir, 0o700); err != nil {
		return "", err
	}
	token, o.tokenFile = rand.Text(), filepath.Join(o.dataDir, "token")
	c.HTTPTokenFile = o.tokenFile
	return token, os.WriteFile(o.tokenFile, []byte(token+"\n"), 0o600)
}
