// Package mosquitto converts configuration files of the broker Mosquitto into files for Shoal.
//
// The files are read as Mosquitto 2.0 and 2.1 read them, but strictly: a line that does not mean
// what it seems to say is an error. What cannot be converted is reported, as a blocker or as a
// note. A listener that would let its clients do more than before is written as a comment, so
// that the node does not open it.
//
// A conversion is used by one goroutine.
package mosquitto

import "errors"

// Result is a configuration file for Shoal. Its comments have the blockers and the notes too.
type Result struct {
	YAML []byte
	// Blockers have to be settled before clients move: something that authenticates or restricts
	// is not converted, or clients would not be served. One line each.
	Blockers []string
	// Notes say what else is different from Mosquitto, one line each.
	Notes []string
}

// Convert converts the file and those that it includes. The error joins the problems, each with
// its file and line.
func Convert(path string) (*Result, error) {
	c := newConversion(path)
	c.read(path, true)
	return c.finish()
}

// conversion is what has been read so far, and what will be written.
type conversion struct {
	output
	errs []error

	listeners []*listener // one for each listener line
	// implied is Mosquitto's default listener. It has the settings of port and bind_address, and
	// those above the first listener line of a file.
	implied listener
	// localOnly means that no line names an address: Mosquitto then listens on loopback only.
	localOnly   bool
	perListener bool // security settings belong to listeners
	security    security
	secured     *setting // the first security setting
	loaded      []*plugin
	bridges     []*connection
	queuesQoS0  bool
	limits      limits
	logRank     int     // 1 for the first of logLevels and so on; 0 if there is no log_type
	remarks     remarks // about settings that hold for all listeners

	scope
}

// scope is what the next lines belong to. Each file starts anew.
type scope struct {
	current *listener
	// afterPort means that a port or bind_address line stands below the line of current.
	afterPort bool
	bridge    *connection // nil for none
	plugin    *plugin     // nil for none
}

func newConversion(path string) *conversion {
	c := &conversion{output: output{path: path}, localOnly: true}
	c.implied.port = defaultPort
	c.current = &c.implied
	return c
}

// finish makes the keys of the new file that depend on several settings.
func (c *conversion) finish() (*Result, error) {
	if len(c.errs) > 0 {
		return nil, errors.Join(c.errs...)
	}
	all := c.opened()
	for _, l := range all {
		if err := l.check(); err != nil {
			c.fail(err)
		}
	}
	if len(c.errs) > 0 {
		return nil, errors.Join(c.errs...)
	}
	c.convertListeners(all)
	c.reportUnusedPlugins()
	c.convertLimits()
	c.convertBridges()
	c.set("denied-will", "drop") // few ACL files allow the default Will of a Mosquitto bridge
	if c.logRank > 0 {
		c.set("log-level", logLevels[c.logRank-1].level)
	}
	return c.result()
}
