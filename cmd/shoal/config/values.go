package config

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The functions below make rows of the table of keys. Each row parses a value as users write
// it, says in errors what is expected, and prints the value in the same form.

// fixed marks a key whose value the first start decides for ever.
func fixed(k key) key {
	k.change = Never
	return k
}

// reloaded marks a key whose value a node applies on SIGHUP.
func reloaded(k key) key {
	k.change = OnReload
	return k
}

func text(name, fallback, usage string, check func(string) error, field func(*Config) *string) key {
	return key{
		name: name, fallback: fallback, usage: usage,
		parse: func(c *Config, v string) error {
			*field(c) = v
			return check(v)
		},
		format: func(c *Config) string { return *field(c) },
	}
}

// file makes a key for the path of an existing file.
func file(name, usage string, field func(*Config) *string) key {
	k := text(name, "", usage, readable, field)
	k.isFile = true
	return k
}

// listens makes a key for an address or "off".
func listens(name, fallback, usage string, field func(*Config) *string) key {
	return key{
		name: name, fallback: fallback, usage: usage + `, or "off"`,
		parse: func(c *Config, v string) error {
			if v == off {
				*field(c) = ""
				return nil
			}
			*field(c) = v
			if err := address(v); err != nil {
				return fmt.Errorf("%w, or %q", err, off)
			}
			return nil
		},
		format: func(c *Config) string {
			if *field(c) == "" {
				return off
			}
			return *field(c)
		},
	}
}

// duration makes a key for a time: 0, or from least to most.
func duration(name, fallback, usage string, least, most time.Duration, field func(*Config) *time.Duration) key {
	return key{
		name: name, fallback: fallback, usage: usage,
		parse: func(c *Config, v string) error {
			d, err := time.ParseDuration(v)
			if err != nil || d != 0 && d < least || d > most {
				if least > 0 {
					return fmt.Errorf("want 0s, or a time from %v to %v, such as 5s", least, most)
				}
				return fmt.Errorf("want a time from 0s to %v, such as 5s", most)
			}
			*field(c) = d
			return nil
		},
		format: func(c *Config) string { return field(c).String() },
	}
}

func parseRepairAfter(c *Config, v string) error {
	if v == off {
		c.RepairAfter = -1
		return nil
	}
	d, err := time.ParseDuration(v)
	if err != nil || d < time.Second {
		return fmt.Errorf("want a time of at least 1s, such as 10m, or %q", off)
	}
	c.RepairAfter = d
	return nil
}

func formatRepairAfter(d time.Duration) string {
	if d < 0 {
		return off
	}
	return d.String()
}

func number(name, fallback, usage string, low, high int, field func(*Config) *int) key {
	return key{
		name: name, fallback: fallback, usage: usage,
		parse: func(c *Config, v string) error {
			n, err := strconv.Atoi(v)
			if err != nil || n < low || n > high {
				return fmt.Errorf("want a whole number from %d to %d", low, high)
			}
			*field(c) = n
			return nil
		},
		format: func(c *Config) string { return strconv.Itoa(*field(c)) },
	}
}

// yesNo makes a key for true or false. Its flag needs no value.
func yesNo(name, usage string, field func(*Config) *bool) key {
	return key{
		name: name, usage: usage, isBool: true,
		parse: func(c *Config, v string) (err error) {
			*field(c), err = parseBool(v)
			return err
		},
		format: func(c *Config) string { return strconv.FormatBool(*field(c)) },
	}
}

// countOrAuto makes a key for a number or "auto", which is 0 in the Config.
func countOrAuto(name, usage string, field func(*Config) *int) key {
	const auto = "auto"
	given := number(name, auto, usage, 1, maxCount, field)
	return key{
		name: name, fallback: auto, usage: usage,
		parse: func(c *Config, v string) error {
			if v == auto {
				*field(c) = 0
				return nil
			}
			if err := given.parse(c, v); err != nil {
				return fmt.Errorf("%w, or %q", err, auto)
			}
			return nil
		},
		format: func(c *Config) string {
			if *field(c) == 0 {
				return auto
			}
			return given.format(c)
		},
	}
}

// size makes a key for a number of bytes, with or without a unit. zero is the word for 0.
func size(name, fallback, zero, usage string, field func(*Config) *int64) key {
	return key{
		name: name, fallback: fallback, usage: usage,
		parse: func(c *Config, v string) (err error) {
			if v == zero {
				*field(c) = 0
				return nil
			}
			if *field(c), err = parseSize(v); err != nil {
				return fmt.Errorf("%w, or %q", err, zero)
			}
			return nil
		},
		format: func(c *Config) string {
			if *field(c) == 0 {
				return zero
			}
			return formatSize(*field(c))
		},
	}
}

// sizeUnits are in descending order.
var sizeUnits = []struct {
	name  string
	shift int
}{{"TiB", 40}, {"GiB", 30}, {"MiB", 20}, {"KiB", 10}, {"", 0}}

func parseSize(v string) (int64, error) {
	for _, u := range sizeUnits {
		digits, ok := strings.CutSuffix(v, u.name)
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 63)
		if err != nil || n > uint64(maxSize)>>u.shift {
			break
		}
		return int64(n << u.shift), nil
	}
	return 0, errors.New("want a size such as 512MiB or 2GiB")
}

func formatSize(n int64) string {
	for _, u := range sizeUnits {
		if n != 0 && n&(1<<u.shift-1) == 0 {
			return strconv.FormatInt(n>>u.shift, 10) + u.name
		}
	}
	return "0"
}

func parseBool(v string) (bool, error) {
	switch v {
	case "true":
		return true, nil
	case "false":
		return false, nil
	}
	return false, errors.New("want true or false")
}

func parseLevel(c *Config, v string) error {
	if err := oneOf("debug", "info", "warn", "error")(v); err != nil {
		return err
	}
	return c.LogLevel.UnmarshalText([]byte(v))
}

func parseJoin(c *Config, v string) error {
	c.Join = nil
	if v == "" {
		return nil
	}
	for _, part := range strings.Split(v, ",") {
		part = strings.TrimSpace(part)
		if err := joinTarget(part); err != nil {
			return fmt.Errorf("%q: %w", part, err)
		}
		c.Join = append(c.Join, part)
	}
	return nil
}

// joinTarget accepts a host or host:port.
func joinTarget(v string) error {
	if hostName(v) == nil {
		return nil
	}
	host, _, err := net.SplitHostPort(v)
	if err != nil || host == "" || address(v) != nil {
		return errors.New("want a host name or host:port, such as node-1:7946")
	}
	return hostName(host)
}

// A node id is part of raft's server id (node/disk) and of the gossip name
// (node@random), and often a DNS name.
var nodeIDPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$`)

func nodeID(v string) error {
	if !nodeIDPattern.MatchString(v) {
		return errors.New("want 1 to 128 letters, digits, '.', '_' or '-', a letter or digit at both ends")
	}
	return nil
}

var hostPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?\.?$`)

func hostName(v string) error {
	if net.ParseIP(v) != nil || hostPattern.MatchString(v) {
		return nil
	}
	return errors.New("want a host name or an IP address, without a port")
}

func address(v string) error {
	host, port, err := net.SplitHostPort(v)
	if err != nil {
		return errors.New("want host:port, such as 127.0.0.1:1883")
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("port %q: want a number from 0 to 65535", port)
	}
	if host == "" {
		return nil
	}
	if err := hostName(host); err != nil {
		return fmt.Errorf("host %q: %w", host, err)
	}
	return nil
}

// placeName checks the name of a host or zone.
func placeName(v string) error {
	if len(v) > 253 || strings.ContainsFunc(v, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errors.New("want a name of at most 253 letters, digits and signs, without blanks")
	}
	return nil
}

// reachable checks that v is an address that others can dial.
func reachable(v string) error {
	if host, port, err := net.SplitHostPort(v); err == nil && (host == "" || port == "0") {
		return errors.New("want a host and a port that clients can dial, such as mqtt.example.com:8883")
	}
	return address(v)
}

// collector accepts the URL of an OpenTelemetry collector.
func collector(v string) error {
	if v == "" {
		return nil
	}
	u, err := url.Parse(v)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return errors.New("want a URL such as http://collector:4318")
	}
	return nil
}

func dataDir(v string) error {
	if v == "" {
		return errors.New("want a directory")
	}
	if st, err := os.Stat(v); err == nil && !st.IsDir() {
		return errors.New("is a file; want a directory")
	}
	return nil
}

func readable(v string) error {
	if v == "" {
		return nil
	}
	st, err := os.Stat(v)
	if err != nil {
		return err
	}
	if !st.Mode().IsRegular() {
		return errors.New("want a regular file")
	}
	f, err := os.Open(v)
	if err != nil {
		return err
	}
	return f.Close()
}

// appendable accepts a file, or the name of one that can be made.
func appendable(v string) error {
	if v == "" {
		return nil
	}
	if st, err := os.Stat(v); err == nil && st.IsDir() {
		return errors.New("is a directory; want a file")
	}
	return nil
}

func oneOf(words ...string) func(string) error {
	return func(v string) error {
		for _, w := range words {
			if v == w {
				return nil
			}
		}
		return errors.New("want " + strings.Join(words[:len(words)-1], ", ") + " or " + words[len(words)-1])
	}
}
