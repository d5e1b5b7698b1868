package pubsub

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// serverFlags say where the broker is, and how to talk to it. All commands share them.
type serverFlags struct {
	flagSet *pflag.FlagSet // tells which flags were given

	hosts, unix, url string
	topic            string // the topic in the URL
	port             uint16
	webSocket        bool
	tls              clientTLS
	user, password   string
	scram            bool
	version          string
	keepAlive        uint16
	qos              uint8
	quiet            bool
}

// defaultPorts has the ports without and with TLS. The key is true for WebSocket.
var defaultPorts = map[bool][2]uint16{false: {1883, 8883}, true: {8083, 8084}}

func (f *serverFlags) add(cmd *cobra.Command) {
	fs := cmd.Flags()
	f.flagSet = fs
	fs.Bool("help", false, "show this help") // so that cobra does not use -h
	fs.StringVarP(&f.hosts, "host", "h", "127.0.0.1", "host, or a list such as a,b:1884,c whose hosts are tried in turn (SHOAL_BROKER)")
	fs.Uint16VarP(&f.port, "port", "p", 0, "port to connect to (default 1883, with TLS 8883, with --ws 8083 and 8084)")
	fs.StringVar(&f.unix, "unix", "", "Unix socket to connect to, in place of a host")
	fs.BoolVar(&f.webSocket, "ws", false, "speak MQTT over a WebSocket")
	f.tls.add(fs)
	fs.StringVarP(&f.user, "username", "u", "", "user name")
	fs.StringVarP(&f.password, "pw", "P", "", "password")
	fs.BoolVar(&f.scram, "scram", false, "prove the password by SCRAM-SHA-256 instead of sending it, MQTT 5 only (needs -u and -P)")
	fs.StringVarP(&f.version, "protocol-version", "V", "5", "MQTT version: 5, 311 or 31 (also mqttv5, mqttv311, mqttv31)")
	fs.Uint16VarP(&f.keepAlive, "keepalive", "k", 60, "Keep Alive in seconds")
	cli.ReadWith(fs, cli.Seconds, "keepalive")
	fs.Uint8VarP(&f.qos, "qos", "q", 0, "QoS: 0, 1 or 2")
	fs.BoolVar(&f.quiet, "quiet", false, "do not report lost and restored connections, or late acknowledgements")
}

// protocol returns the protocol version, or 0 if the flag is invalid.
func (f *serverFlags) protocol() packet.Version {
	switch strings.TrimPrefix(strings.ToLower(f.version), "mqttv") {
	case "5", "5.0":
		return packet.V5
	case "311", "3.1.1":
		return packet.V311
	case "31", "3.1":
		return packet.V31
	}
	return 0
}

func (f *serverFlags) check() error {
	given := 0
	for _, name := range []string{"host", "unix", "url"} {
		if f.flagSet.Changed(name) {
			given++
		}
	}
	if given > 1 {
		return errors.New("want one of -h, -L and --unix")
	}
	if broker := os.Getenv("SHOAL_BROKER"); broker != "" && given == 0 && !f.flagSet.Changed("port") && !f.webSocket {
		f.hosts = broker
		if err := f.readHosts(); err != nil {
			return fmt.Errorf("SHOAL_BROKER, which stands for -h: %w", err)
		}
	} else if f.url != "" {
		if err := f.readURL(); err != nil {
			return err
		}
	} else if err := f.readGivenHosts(); err != nil {
		return err
	}
	f.tls.useSystemCAs = f.tls.useSystemCAs || f.port == 8883 && !f.tls.isEnabled() && f.unix == "" // as Mosquitto does
	if ca := os.Getenv("SHOAL_BROKER_CA"); ca != "" && f.tls.isEnabled() && f.tls.ca == "" && f.tls.caDir == "" && !f.flagSet.Changed("tls-use-os-certs") {
		f.tls.ca, f.tls.caFrom = ca, "SHOAL_BROKER_CA"
		f.tls.useSystemCAs = given > 0 // a host on the command line may be another broker
	}
	switch {
	case f.qos > 2:
		return fmt.Errorf("-q %d: want 0, 1 or 2", f.qos)
	case f.protocol() == 0:
		return fmt.Errorf("-V %q: want 5, 311 or 31", f.version)
	case slices.Contains(strings.Split(f.hosts, ","), ""):
		return fmt.Errorf("-h %q: want a host, or several with commas between them", f.hosts)
	case f.scram && (f.protocol() != packet.V5 || f.user == "" || f.password == ""):
		return errors.New("--scram needs -u and -P, and MQTT 5")
	case f.password != "" && f.user == "" && f.protocol() != packet.V5:
		return errors.New("-P needs -u: before MQTT 5 there is no password without a user name")
	}
	return f.tls.check()
}

// useScheme sets TLS and WebSocket from the scheme of a URL, and reports whether it knows the
// scheme. tcp and ssl are Paho's schemes.
func (f *serverFlags) useScheme(scheme string) bool {
	switch scheme = strings.ToLower(scheme); scheme {
	case "mqtt", "tcp", "ws":
	case "mqtts", "ssl", "tls", "wss":
		f.tls.useSystemCAs = f.tls.useSystemCAs || !f.tls.isEnabled()
	default:
		return false
	}
	f.webSocket = f.webSocket || strings.HasPrefix(scheme, "ws")
	return true
}

// readGivenHosts reads -h. A host without a scheme changes only the host of SHOAL_BROKER, so that a password does not lose its TLS.
func (f *serverFlags) readGivenHosts() error {
	first, _, _ := strings.Cut(os.Getenv("SHOAL_BROKER"), ",")
	namesPlainPort := f.port == 1883 || f.port == 8083 || strings.HasSuffix(f.hosts, ":1883")
	if first == "" || !f.flagSet.Changed("host") || strings.Contains(f.hosts, "://") || namesPlainPort {
		return f.readHosts()
	}
	usual := serverFlags{hosts: first}
	if err := usual.readHosts(); err != nil {
		return fmt.Errorf("SHOAL_BROKER, which has the scheme and the port for -h: %w", err)
	}
	if _, port, err := net.SplitHostPort(usual.hosts); err == nil && f.port == 0 && (usual.webSocket || !f.webSocket) {
		if err := f.flagSet.Set("port", port); err != nil {
			return fmt.Errorf("SHOAL_BROKER: %q is no port", port)
		}
	}
	f.tls.useSystemCAs = f.tls.useSystemCAs || usual.tls.isEnabled() && !f.tls.isEnabled()
	f.webSocket = f.webSocket || usual.webSocket
	return f.readHosts()
}

// readHosts reads the URLs in -h, because other clients accept URLs in place of hosts.
func (f *serverFlags) readHosts() error {
	hosts := strings.Split(f.hosts, ",")
	first, _, _ := strings.Cut(hosts[0], "://")
	for i, host := range hosts {
		scheme, rest, isURL := strings.Cut(strings.TrimSpace(host), "://")
		if !isURL {
			hosts[i] = scheme
			continue
		}
		addr, path, _ := strings.Cut(rest, "/")
		switch {
		case strings.Contains(rest, "@"):
			return errors.New("-h takes no user name: give it with -u and -P")
		case scheme != first:
			return fmt.Errorf("-h %q: want the same scheme for all hosts", f.hosts)
		case !f.useScheme(scheme):
			return fmt.Errorf("-h %q: want a host, or a URL that begins with mqtt://, mqtts://, ws:// or wss://", host)
		case f.webSocket && path != "" && path != "mqtt":
			return fmt.Errorf("-h %q: the path of the WebSocket is always /mqtt", host)
		case !f.webSocket && path != "":
			return fmt.Errorf("-h %q takes no topic: give it with -t", host)
		}
		hosts[i] = addr
	}
	f.hosts = strings.Join(hosts, ",")
	return nil
}

// readURL reads -L. The topic is taken as it is, because "#" and "?" have no other meaning there.
func (f *serverFlags) readURL() error {
	scheme, rest, _ := strings.Cut(f.url, "://")
	if !f.useScheme(scheme) {
		return fmt.Errorf("-L %q: want mqtt://, mqtts://, ws:// or wss://, and then host/topic", f.url)
	}
	f.hosts, f.topic, _ = strings.Cut(rest, "/")
	at := strings.LastIndexByte(f.hosts, '@')
	if at < 0 {
		return nil
	}
	user, password, _ := strings.Cut(f.hosts[:at], ":")
	f.hosts = f.hosts[at+1:]
	var err, err2 error
	f.user, err = url.PathUnescape(user)
	f.password, err2 = url.PathUnescape(password)
	if err = errors.Join(err, err2); err != nil {
		return fmt.Errorf("-L: user name and password: %w (write %% as %%25)", err)
	}
	return nil
}

// servers returns the addresses of the servers.
func (f *serverFlags) servers() []string {
	if f.unix != "" {
		return []string{f.unix}
	}
	port := f.port
	if port == 0 {
		ports := defaultPorts[f.webSocket]
		if port = ports[0]; f.tls.isEnabled() {
			port = ports[1]
		}
	}
	all := strings.Split(f.hosts, ",")
	for i, host := range all {
		if name, _, err := net.SplitHostPort(host); err == nil && name == "" {
			all[i] = "127.0.0.1" + host
		} else if err != nil { // it has no port
			all[i] = net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(int(port)))
		}
	}
	return all
}

// options returns what the flags say about the connection.
func (f *serverFlags) options() (mqttclient.Options, error) {
	o := mqttclient.Options{
		Dialer:  mqttclient.Dialer{Network: "tcp", WebSocket: f.webSocket},
		Servers: f.servers(),
		SCRAM:   f.scram,
		Connect: packet.Connect{
			Version: f.protocol(), CleanStart: true, KeepAlive: f.keepAlive, RequestProblemInfo: true,
			HasUsername: f.user != "", Username: f.user, HasPassword: f.password != "", Password: []byte(f.password),
		},
	}
	if f.unix != "" {
		o.Network = "unix"
	}
	var err error
	if f.tls.isEnabled() {
		o.TLS, err = f.tls.config()
	}
	return o, err
}
