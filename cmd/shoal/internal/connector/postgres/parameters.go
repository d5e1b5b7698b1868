package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// parameters are those of a URL that pgconn does not know. It sends them to the server, which refuses those of libpq.
// Errors quote no value, because the URL may be a secret.
type parameters map[string]string

func (p parameters) take(name string) string {
	defer delete(p, name)
	return p[name]
}

// applyClientParameters does what libpq does with its own parameters. It refuses those that promise a protection
// which Shoal cannot give.
func applyClientParameters(config *pgconn.Config) error {
	p := parameters(config.RuntimeParams)
	p["application_name"] = cmp.Or(p["application_name"], p.take("fallback_application_name"), "shoal")
	// Each call has a deadline of its own, and only one host takes writes.
	for _, name := range []string{"tcp_user_timeout", "load_balance_hosts", "sslcompression", "gsslib", "gssdelegation"} {
		delete(p, name)
	}
	for _, name := range []string{"sslcrl", "sslcrldir", "requirepeer"} {
		if p.take(name) != "" {
			return fmt.Errorf("%s: Shoal cannot check that; leave it out", name)
		}
	}
	if mode := p.take("gssencmode"); mode != "" && mode != "disable" && mode != "prefer" {
		return errors.New("gssencmode: Shoal has no GSSAPI; want disable or prefer, and sslmode for encryption")
	}
	keepAlive, err := p.takeKeepAlive()
	dialer := &net.Dialer{Timeout: cmp.Or(config.ConnectTimeout, dialTimeout), KeepAlive: -1, KeepAliveConfig: keepAlive}
	config.DialFunc = dialer.DialContext
	return cmp.Or(err, p.applyTLS(config), p.applyHostAddresses(config))
}

func (p parameters) takeKeepAlive() (_ net.KeepAliveConfig, err error) {
	number := func(name, otherwise string) int {
		n, wrong := strconv.ParseUint(cmp.Or(p.take(name), otherwise), 10, 31)
		if wrong != nil {
			err = fmt.Errorf("%s: want a whole number", name)
		}
		return int(n)
	}
	c := net.KeepAliveConfig{
		Enable: number("keepalives", "1") != 0, Count: number("keepalives_count", "0"),
		Idle: time.Duration(number("keepalives_idle", "0")) * time.Second, Interval: time.Duration(number("keepalives_interval", "0")) * time.Second,
	}
	return c, err
}

// attempts returns the hosts that pgconn tries, each with TLS, without, or both.
func attempts(config *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: config.Host, Port: config.Port, TLSConfig: config.TLSConfig}}, config.Fallbacks...)
}

func setAttempts(config *pgconn.Config, all []*pgconn.FallbackConfig) {
	config.Host, config.Port, config.TLSConfig, config.Fallbacks = all[0].Host, all[0].Port, all[0].TLSConfig, all[1:]
}

var tlsVersions = map[string]uint16{"": 0, "tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}

func (p parameters) applyTLS(config *pgconn.Config) error {
	lowest, isLowestValid := tlsVersions[strings.ToLower(p.take("ssl_min_protocol_version"))]
	highest, isHighestValid := tlsVersions[strings.ToLower(p.take("ssl_max_protocol_version"))]
	if !isLowestValid || !isHighestValid {
		return errors.New("ssl_min_protocol_version and ssl_max_protocol_version: want TLSv1.2 or TLSv1.3")
	}
	encrypted := slices.DeleteFunc(attempts(config), func(a *pgconn.FallbackConfig) bool { return a.TLSConfig == nil })
	for _, a := range encrypted {
		a.TLSConfig.MinVersion, a.TLSConfig.MaxVersion = max(lowest, tls.VersionTLS12), highest
	}
	for _, name := range []string{"ssl", "requiressl"} {
		if text := p.take(name); text == "" || text == "0" || text == "false" {
			continue
		}
		if len(encrypted) == 0 {
			return fmt.Errorf("%s: contradicts sslmode; set only sslmode", name)
		}
		setAttempts(config, encrypted)
	}
	return nil
}

// applyHostAddresses uses hostaddr instead of DNS. Certificates are still checked against host.
func (p parameters) applyHostAddresses(config *pgconn.Config) error {
	list := p.take("hostaddr")
	if list == "" {
		return nil
	}
	addresses := strings.Split(list, ",")
	var hosts []string
	for _, a := range attempts(config) {
		if network, _ := pgconn.NetworkAddress(a.Host, a.Port); network == "tcp" && !slices.Contains(hosts, a.Host) {
			hosts = append(hosts, a.Host)
		}
	}
	if len(hosts) != len(addresses) || slices.ContainsFunc(addresses, func(a string) bool { return net.ParseIP(a) == nil }) {
		return errors.New("hostaddr: want one IP address for each host; write an address without a name as host")
	}
	config.LookupFunc = func(_ context.Context, host string) ([]string, error) {
		return []string{addresses[slices.Index(hosts, host)]}, nil
	}
	return nil
}
