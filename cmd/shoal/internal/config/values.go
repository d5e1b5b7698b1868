package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// The functions below make rows of the table of keys. Each row parses a value as users write
// it, says in errors what is expected, and prints the value in the same form.

// fixed marks a key whose value the first start decides for ever.
func fixed(k key) key {
	k.isFixed = true
	return k
}

// reloaded gives a key the function that applies a new value on SIGHUP.
func reloaded(a *applier, k key) key {
	k.applier = a
	return k
}

func text(name, fallback, usage string, check func(string) error, field func(*Config) *string) key {
	return key{
		name: name, defaultValue: fallback, usage: usage,
		parse: func(c *Config, v string) error {
			*field(c) = v
			return check(v)
		},
		format: func(c *Config) string { return *field(c) },
	}
}

// choice makes a key for one of several words.
func choice(name, fallback, usage string, field func(*Config) *string, words ...string) key {
	return key{
		name: name, defaultValue: fallback, usage: usage,
		parse: func(c *Config, v string) error {
			*field(c) = v
			return normalizeChoice(field(c), words...)
		},
		format: func(c *Config) string { return *field(c) },
	}
}

// file makes a key for the path of an existing file.
func file(name, usage string, field func(*Config) *string) key {
	k := text(name, "", usage, checkReadable, field)
	k.isFile = true
	return k
}

// optionalFile makes a key for a file without which a node still starts.
func optionalFile(name, usage string, field func(*Config) *string) key {
	k := text(name, "", usage, func(path string) error {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			return errors.New("want a regular file")
		}
		return nil
	}, field)
	k.mayBeMissing = true
	return k
}

// listenAddr makes a key for an address or "off".
func listenAddr(name, fallback, usage string, field func(*Config) *string) key {
	return key{
		name: name, defaultValue: fallback, usage: usage + `, or "off"`,
		parse: func(c *Config, v string) error {
			if value.Is(v, off) {
				*field(c) = ""
				return nil
			}
			*field(c) = v
			if err := checkAddress(v); err != nil {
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
		name: name, defaultValue: fallback, usage: usage,
		parse: func(c *Config, v string) error {
			d, err := value.Duration(v)
			if err != nil || d != 0 && d < least || d > most {
				if least > 0 {
					return value.Want(err, "0s, or a time from %v to %v, such as 5s", least, most)
				}
				return value.Want(err, "a time from 0s to %v, such as 5s", most)
			}
			*field(c) = d
			return nil
		},
		format: func(c *Config) string { return field(c).String() },
	}
}

func parseCommitInterval(c *Config, v string) error {
	const least, most = 4 * time.Millisecond, 60 * time.Millisecond
	d, err := value.Duration(v)
	if err != nil || d != 0 && d < least || d > most {
		return value.Want(err, "0s, or a time from %v to %v, such as 7ms", least, most)
	}
	c.CommitInterval = cmp.Or(d, -1) // in the field, 0 is the default
	return nil
}

func parseRepairAfter(c *Config, v string) error {
	if value.Is(v, off) {
		c.RepairAfter = -1
		return nil
	}
	d, err := value.Duration(v)
	if err != nil || d < time.Second {
		return value.Want(err, "a time of at least 1s, such as 10m, or %q", off)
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
		name: name, defaultValue: fallback, usage: usage,
		parse: func(c *Config, v string) error {
			n, err := value.Int(v)
			if err != nil || n < int64(low) || n > int64(high) {
				return value.Want(err, "a whole number from %d to %d", low, high)
			}
			*field(c) = int(n)
			return nil
		},
		format: func(c *Config) string { return strconv.Itoa(*field(c)) },
	}
}

// boolean makes a key for true or false. Its flag needs no value.
func boolean(name, usage string, field func(*Config) *bool) key {
	return key{
		name: name, usage: usage, isBool: true,
		parse: func(c *Config, v string) (err error) {
			*field(c), err = value.Bool(v)
			return err
		},
		format: func(c *Config) string { return strconv.FormatBool(*field(c)) },
	}
}

// onByDefault makes a boolean key true unless it is set.
func onByDefault(k key) key {
	k.defaultValue = "true"
	return k
}

// countOrAuto makes a key for a number or "auto", which is 0 in the Config.
func countOrAuto(name, usage string, field func(*Config) *int) key {
	const auto = "auto"
	given := number(name, auto, usage, 1, maxCount, field)
	return key{
		name: name, defaultValue: auto, usage: usage,
		parse: func(c *Config, v string) error {
			if value.Is(v, auto) {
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
		name: name, defaultValue: fallback, usage: usage,
		parse: func(c *Config, v string) (err error) {
			if value.Is(v, zero) {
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
			return value.SizeText(*field(c))
		},
	}
}

// AutoSize is the value "auto" of a size whose 0 is "off".
const AutoSize = -1

// sizeAutoOrOff is a size whose default is AutoSize.
func sizeAutoOrOff(name, usage string, field func(*Config) *int64) key {
	const auto = "auto"
	given := size(name, auto, off, usage, field)
	k := given
	k.parse = func(c *Config, v string) error {
		if value.Is(v, auto) {
			*field(c) = AutoSize
		} else if err := given.parse(c, v); err != nil {
			return fmt.Errorf("%w, or %q", err, auto)
		}
		return nil
	}
	k.format = func(c *Config) string {
		if *field(c) == AutoSize {
			return auto
		}
		return given.format(c)
	}
	return k
}

func parseSize(v string) (int64, error) {
	n, err := value.Size(v)
	if err != nil || n > maxSize {
		return 0, value.Want(err, "a size such as 512MiB or 2GiB")
	}
	return n, nil
}

func parseLevel(c *Config, v string) error {
	if err := normalizeChoice(&v, "debug", "info", "warn", "error"); err != nil {
		return err
	}
	return c.LogLevel.UnmarshalText([]byte(v))
}

// hosts is a key with a list of hosts or addresses.
func hosts(name, usage string, check func(string) error, field func(*Config) *[]string) key {
	return key{
		name: name, usage: usage,
		parse: func(c *Config, v string) error {
			list := field(c)
			if *list = nil; v == "" {
				return nil
			}
			for part := range strings.SplitSeq(v, ",") {
				part = strings.TrimSpace(part)
				if err := check(part); err != nil {
					return fmt.Errorf("%q: %w", part, err)
				}
				*list = append(*list, part)
			}
			return nil
		},
		format: func(c *Config) string { return strings.Join(*field(c), ",") },
	}
}

// checkJoinTarget accepts a host or host:port.
func checkJoinTarget(v string) error {
	if checkHostName(v) == nil {
		return nil
	}
	host, _, err := net.SplitHostPort(v)
	if err != nil || host == "" || checkAddress(v) != nil {
		return errors.New("want a host name or host:port, such as node-1:7946")
	}
	return checkHostName(host)
}

// A node id is part of raft's server id (node/disk) and of the gossip name
// (node@random), and often a DNS name.
var nodeIDPattern = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$`)

func checkNodeID(v string) error {
	if !nodeIDPattern.MatchString(v) {
		return errors.New("want 1 to 128 letters, digits, '.', '_' or '-', a letter or digit at both ends")
	}
	return nil
}

var hostPattern = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?\.?$`)

func checkHostName(v string) error {
	if net.ParseIP(v) != nil || hostPattern.MatchString(v) {
		return nil
	}
	return errors.New("want a host name or an IP address, without a port")
}

func checkAddress(v string) error {
	host, port, err := net.SplitHostPort(v)
	if err != nil {
		return addressError(v)
	}
	if strings.HasPrefix(port, "//") {
		return addressError(v)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("port %q: want a number from 0 to 65535", port)
	}
	if host == "" {
		return nil
	}
	if err := checkHostName(host); err != nil {
		return fmt.Errorf("host %q: %w", host, err)
	}
	return nil
}

// addressError is the error for a value that is not host:port. Its example is what was probably meant.
func addressError(v string) error {
	if _, rest, isURL := strings.Cut(redactURL(v), "://"); isURL {
		rest, _, _ = strings.Cut(rest, "/")
		if checkAddress(rest) != nil {
			rest = "127.0.0.1:1883"
		}
		return errors.New("want host:port without a scheme, such as " + rest)
	}
	port := "1883"
	if _, err := strconv.ParseUint(v, 10, 16); err == nil {
		port = v
	}
	return errors.New("want host:port, such as 127.0.0.1:" + port)
}

// checkHostOrZone checks the name of a host or zone.
func checkHostOrZone(v string) error {
	if len(v) > 253 || strings.ContainsFunc(v, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errors.New("want a name of at most 253 printable ASCII characters, without spaces")
	}
	return nil
}

// checkDialable checks that v is an address that others can dial.
func checkDialable(v string) error {
	if host, port, err := net.SplitHostPort(v); err == nil && (host == "" || port == "0") {
		return errors.New("want a host and a port that clients can dial, such as mqtt.example.com:8883")
	}
	return checkAddress(v)
}

// checkCollectorURL accepts the URL of an OpenTelemetry collector.
func checkCollectorURL(v string) error {
	if v == "" {
		return nil
	}
	u, err := url.Parse(v)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return errors.New("want a URL such as http://collector:4318")
	}
	return nil
}

func checkDataDir(v string) error {
	if v == "" {
		return errors.New("want a directory")
	}
	if st, err := os.Stat(v); err == nil && !st.IsDir() {
		return errors.New("is a file; want a directory")
	}
	return nil
}

func checkReadable(v string) error {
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

// checkAppendable accepts a file, or the name of one that can be made.
func checkAppendable(v string) error {
	if v == "" {
		return nil
	}
	if st, err := os.Stat(v); err == nil && st.IsDir() {
		return errors.New("is a directory; want a file")
	}
	return nil
}

// choiceSynonyms are what other programs call our words.
var choiceSynonyms = map[string]string{
	"warning": "warn", "information": "info", "websocket": "ws", "websockets": "ws",
	"tlsv1.2": "1.2", "tls1.2": "1.2", "tlsv1.3": "1.3", "tls1.3": "1.3", "required": "require", "optional": "request",
}

// normalizeChoice replaces *v with the entry of words that it means, directly or as a synonym. After an
// error *v is unchanged.
func normalizeChoice(v *string, words ...string) error {
	w, err := value.Word(*v, words...)
	if err != nil {
		w, err = value.Word(choiceSynonyms[strings.ToLower(value.Trim(*v))], words...)
	}
	if err == nil {
		*v = w
	}
	return err
}
