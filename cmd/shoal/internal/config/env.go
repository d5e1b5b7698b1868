package config

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

const envPrefix = "SHOAL_"

// foreignEnv matches variables that begin with our prefix but are not keys. Kubernetes sets the
// names in the first pattern for a Service called shoal or shoal-x. SHOAL_CHAOS belongs to our
// tests, and SHOAL_API_… and SHOAL_BROKER… to commands that connect to a node. The pattern matches name
// and value, because Kubernetes sets SHOAL_X_PORT to a URL; a number there is a user's mistake.
var foreignEnv = lazyregexp.New(`^\w+_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)=|^\w+_PORT=\w+://|^SHOAL_(CHAOS|BROKER(_CA)?|API_(ADDR|CA|TOKEN_FILE))=`)

// EnvName returns the environment variable of a key: SHOAL_NODE_ID for node-id. A dot, which
// would separate a section from its key, becomes a double underscore.
func EnvName(name string) string {
	return envPrefix + strings.NewReplacer("-", "_", ".", "__").Replace(strings.ToUpper(name))
}

// readEnv returns the values of all keys in the environment, and the path of the YAML file.
// An empty variable counts as not set.
func readEnv(environ []string) (values map[string]source, file string, errs []error) {
	names := map[string]string{EnvName(FileFlag): FileFlag}
	for _, k := range keys {
		names[EnvName(k.name)] = k.name
	}
	values = map[string]source{}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, envPrefix) || value == "" {
			continue
		}
		switch key, known := names[name]; {
		case key == FileFlag:
			file = value
		case known:
			values[key] = source{fromEnv, name, value}
		case name == envDefaultConfig || name == envDefaultDataDir: // image.go reads them
		case !foreignEnv.MatchString(entry):
			instead := unknownKeyHint(keyForm(name), EnvName(FileFlag), func(key string) string { return strconv.Quote(EnvName(key)) })
			errs = append(errs, fmt.Errorf("environment: unknown key %q; %s", name, instead))
		}
	}
	return values, file, errs
}

// lookupEnv returns the value of a variable, or "".
func lookupEnv(environ []string, name string) (value string) {
	for _, entry := range environ {
		if v, found := strings.CutPrefix(entry, name+"="); found {
			value = v
		}
	}
	return value
}

// keyForm converts the name of an environment variable into the form of a key.
func keyForm(env string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(env, envPrefix)), "_", "-")
}
