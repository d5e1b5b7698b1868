package config

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
	"github.com/shoalmq/shoal/storage"
)

// FileFlag is the flag that names the YAML file; SHOAL_CONFIG does the same. The file itself
// cannot contain this key.
const FileFlag = "config"

// AddFlags defines a flag for every key, and --config.
func AddFlags(fs *pflag.FlagSet) {
	fs.StringP(FileFlag, "c", "", "YAML file with any of these settings")
	for _, k := range keys {
		usage, _, _ := strings.Cut(k.usage, "\n")
		if k.defaultValue != "" {
			usage += fmt.Sprintf(" (default %s)", k.defaultValue)
		}
		f := fs.VarPF(&rawFlag{isBool: k.isBool}, k.name, "", usage)
		f.Annotations = map[string][]string{keyAnnotation: {}}
		if k.isBool {
			f.NoOptDefVal = "true"
		}
	}
}

// Details returns what the manual says about a key's flag in addition to its line of help: sentences
// without the last full stop, or "".
func Details(f *pflag.Flag) string {
	if !IsKey(f) {
		return ""
	}
	_, details, _ := strings.Cut(keyByName(f.Name).usage, "\n")
	return details
}

// IsKey reports whether AddFlags has defined the flag for a key.
func IsKey(f *pflag.Flag) bool { return f.Annotations[keyAnnotation] != nil }

const keyAnnotation = "key"

// rawFlag keeps a flag's value as text. The table of keys parses it later, so that a value is
// parsed in the same way wherever it comes from.
type rawFlag struct {
	text   string
	isBool bool
}

func (g *rawFlag) Set(v string) error { g.text = v; return nil }
func (g *rawFlag) String() string     { return g.text }

func (g *rawFlag) Type() string {
	if g.isBool {
		return "bool"
	}
	return "string"
}

// Load builds the effective configuration. Its sources are flags that AddFlags has defined,
// an environment in the form of os.Environ, the YAML file that one of these names, and
// defaults. The error joins all problems that were found.
func Load(fs *pflag.FlagSet, environ []string) (*Config, error) {
	c, valueErr, combinationErr := build(fs, environ)
	if valueErr != nil {
		return nil, valueErr
	}
	return c, combinationErr
}

// LoadPartly is like Load, for callers that look for further problems. Together with an error it
// returns what it could read, with defaults in place of wrong values and sections. Such a Config
// must not run a node. It is nil if the file cannot be read at all.
func LoadPartly(fs *pflag.FlagSet, environ []string) (*Config, error) {
	c, valueErr, combinationErr := build(fs, environ)
	return c, errors.Join(valueErr, combinationErr)
}

// build returns the configuration, the errors of single values, and the errors of their combinations.
func build(fs *pflag.FlagSet, environ []string) (_ *Config, valueErr, combinationErr error) {
	values, path, errs := readEnv(environ)
	isReadable := true
	if f := fs.Lookup(FileFlag); f != nil && f.Changed {
		path = f.Value.String()
	} else if path == "" {
		path = defaultFile(environ)
	}
	in := &fileContents{}
	if path != "" {
		found, err := readFile(path)
		errs = append(errs, err)
		if isReadable = found != nil; isReadable {
			in = found
		}
		for name, s := range in.values {
			if values[name].kind < s.kind {
				values[name] = s
			}
		}
	}
	for _, k := range keys {
		if f := fs.Lookup(k.name); f != nil && f.Changed {
			values[k.name] = source{fromFlag, "--" + k.name, f.Value.String()}
		}
	}
	// A default file that was read must still be there at a reload.
	reloadEnv := append(slices.Clone(environ), EnvName(FileFlag)+"="+path)
	c := &draft{Config: &Config{file: path, origin: values, reload: func() (*Config, error) { return Load(fs, reloadEnv) }}, contents: in, imageDataDir: lookupEnv(environ, envDefaultDataDir)}
	if in.path == "" {
		c.emptyFile = path
	}
	errs = append(errs, c.parse()...)
	if !isReadable {
		return nil, filewatch.HideSecrets(errors.Join(errs...)), nil
	}
	sectionsAreValid := true
	for _, s := range sections {
		err := c.section(s.name).decode(s.field(c.Config))
		errs, sectionsAreValid = append(errs, err), sectionsAreValid && err == nil
	}
	c.resolveSections()
	combinationErr = errors.Join(c.check()...)
	if !sectionsAreValid || c.hasInvalidAccessKey { // the errors might only follow from what is missing
		combinationErr = nil
	}
	return c.Config, filewatch.HideSecrets(errors.Join(errs...)), filewatch.HideSecrets(combinationErr)
}

// draft is a Config that Load is still building. Load first parses the values, then derives
// missing ones from others, and then checks everything.
type draft struct {
	*Config
	contents *fileContents
	// imageDataDir is the data directory of the container image; empty outside it.
	imageDataDir string
	// nodeIDIsExplicit is true if node-id is set, and not derived.
	nodeIDIsExplicit bool
	// hasInvalidAccessKey is true if a key that says where and how clients or nodes connect has a wrong value.
	hasInvalidAccessKey bool
}

// section returns the place of a section in the file, for errors.
func (c *draft) section(name string) position {
	return position{file: c.contents.path, node: c.contents.sections[name], name: name}
}

// parse fills the fields from c.origin and the defaults.
func (c *draft) parse() (errs []error) {
	for _, k := range keys {
		s := c.origin[k.name]
		if s.value == "" && k.defaultValue == "" {
			if k.isFile && s.kind == fromFlag { // a script's variable was empty: without access rules, for example, everybody may do everything
				errs = append(errs, fmt.Errorf("%s is empty: name a file, or leave it out", s.where))
			}
			delete(c.origin, k.name) // not given, or given as an empty value
			continue
		}
		if s.kind == fromDefault {
			s = source{fromDefault, k.name + " (default)", k.defaultValue}
			c.origin[k.name] = s
		}
		if err := k.set(c.Config, c.resolve(&k, s)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %s: %w", s.where, value.Quoted(redactURL(s.value)), err))
			c.hasInvalidAccessKey = c.hasInvalidAccessKey || k.isBool || strings.HasSuffix(k.name, "-addr") || k.name == "tls-client-cert"
		}
	}
	return errs
}

// set parses a value. Blanks and quotes around it count only if it is valid with them, as a path
// may be. After an error the key has its default, if it has one.
func (k *key) set(c *Config, text string) error {
	err := k.parse(c, text)
	if trimmed := value.Trim(text); err == nil || trimmed != "" && trimmed != text && k.parse(c, trimmed) == nil {
		return nil
	}
	if k.defaultValue != "" {
		_ = k.parse(c, k.defaultValue)
	}
	return err
}

// redactURL prepares an invalid value for an error: it removes the user, password and query of a URL.
func redactURL(text string) string {
	scheme, rest, isURL := strings.Cut(text, "://")
	if !isURL {
		return text
	}
	rest, _, _ = strings.Cut(rest, "?")
	return scheme + "://" + rest[strings.LastIndex(rest, "@")+1:]
}

// check derives values that depend on other keys, and reports combinations that do not work.
func (c *draft) check() []error {
	return append([]error{
		c.deriveDataDir(),
		c.deriveNodeID(),
		c.deriveAdvertiseHost(),
		c.checkAuthentication(),
		c.HTTPJWT.check(c.section("http-jwt")),
		c.Limits.check(c.section("limits")),
		c.checkConnectors(),
		c.checkHistories(),
		c.deriveListeners(),
		c.checkAnonymous(),
		c.checkSecrets(),
		c.checkMemory(),
		c.checkHTTP(),
	}, c.checkPorts()...)
}

// deriveNodeID takes the name that is stored in the data directory. So a container that is
// created again on the same volume with another host name is still the same node. If the
// node is in no cluster yet, or its name cannot be read, default-node-id or the host name is used.
func (c *draft) deriveNodeID() error {
	if c.NodeID != "" {
		c.nodeIDIsExplicit = true
		return nil
	}
	if id, err := storage.ReadIdentity(c.DataDir); err == nil && !id.IsUnbound() {
		c.NodeID = id.NodeID
		c.origin["node-id"] = source{fromFile, "the data directory", id.NodeID}
		return nil
	}
	name, err := hostname()
	if c.takesDefaultNodeID(name) {
		c.NodeID = c.defaultNodeID
		c.origin["node-id"] = c.origin["default-node-id"]
		return nil
	}
	if err != nil {
		return fmt.Errorf("node-id: read host name: %w; set --node-id", err)
	}
	if err := checkNodeID(name); err != nil {
		return fmt.Errorf("node-id: the host name %q is not a valid node id: %w; set --node-id", name, err)
	}
	c.NodeID = name
	return nil
}

// deriveAdvertiseHost takes the node's name only if the configuration has it: the name in the
// data directory may be that of a host that no longer exists.
func (c *draft) deriveAdvertiseHost() error {
	if c.AdvertiseHost != "" {
		return nil
	}
	host, _, err := net.SplitHostPort(c.RPCAddr)
	if err != nil {
		return err
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = c.NodeID
		if !c.nodeIDIsExplicit && host != c.defaultNodeID {
			if host, err = hostname(); err != nil {
				return fmt.Errorf("advertise-host: read host name: %w; set --advertise-host", err)
			}
		}
	}
	c.AdvertiseHost = host
	return nil
}
