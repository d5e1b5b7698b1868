package mosquitto

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// plugin is a plugin of Mosquitto. Those that come with Mosquitto are known by their file names.
type plugin struct {
	from             *setting
	name             string // the name that plugin_load gives and plugin_use refers to
	isUsed           bool   // a plugin_use line names this plugin
	file             string // without directory and extension
	passwords, rules string
	users            string // the file of dynamic security
}

const (
	passwordPlugin = "mosquitto_password_file"
	rulesPlugin    = "mosquitto_acl_file"
	dynamicPlugin  = "mosquitto_dynamic_security"
)

// difference returns what its listeners lose without the plugin, "" for nothing. A plugin that is
// not known may authenticate.
func (p *plugin) difference() (severity, string) {
	const instead = "Give them password-file, or authentication with certificates, tokens or an HTTP back end, and access rules (docs/security.md)"
	switch {
	case p.passwords != "" || p.rules != "" || p.users != "":
		return note, ""
	case p.file == passwordPlugin || p.file == rulesPlugin:
		return closing, fmt.Sprintf("its listeners are closed, because plugin_opt_%s is missing", strings.TrimPrefix(p.file, "mosquitto_"))
	case p.file == "mosquitto_persist_sqlite":
		return note, "not needed: what Shoal has acknowledged is on disk. " + insteadOfDatabase
	case p.file == "mosquitto_sparkplug_aware":
		return blocker, "Shoal carries Sparkplug messages, but does not publish births again below $sparkplug/certificates"
	case p.file == dynamicPlugin:
		return closing, "its listeners are closed, because plugin_opt_config_file is missing"
	}
	return closing, fmt.Sprintf("its listeners are closed, because Shoal loads no plugins, and %s may decide who connects and does what. %s", p.file, instead)
}

// newPlugin makes the plugin that the next options belong to. path may have blanks.
func (c *conversion) newPlugin(s *setting, name, path string) *plugin {
	path, _, _ = strings.Cut(path, " #")
	file, _, _ := strings.Cut(path[strings.LastIndexAny(path, `/\`)+1:], ".")
	c.plugin = &plugin{from: s, name: name, file: file}
	return c.plugin
}

// addPlugin takes plugin and auth_plugin.
func addPlugin(c *conversion, y *security, s *setting) error {
	_, err := s.words()
	y.plugins = append(y.plugins, c.newPlugin(s, "", s.value))
	return err
}

func globalPlugin(c *conversion, s *setting) error { return addPlugin(c, &c.security, s) }

// loadPlugin takes a plugin that holds only where plugin_use names it.
func loadPlugin(c *conversion, s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	c.loaded = append(c.loaded, c.newPlugin(s, words[0], strings.Join(words[1:], " ")))
	return nil
}

// reportUnusedPlugins names the plugins that are loaded for no listener.
func (c *conversion) reportUnusedPlugins() {
	for _, p := range c.loaded {
		if !p.isUsed {
			c.report(note, p.from, "left out, because no listener has plugin_use %s", p.name)
		}
	}
}

func usePlugin(c *conversion, l *listener, s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(c.loaded, func(p *plugin) bool { return p.name == words[0] })
	if i < 0 {
		return s.errorf("there is no plugin_load %s above", printable(words[0]))
	}
	c.plugin = c.loaded[i]
	c.plugin.isUsed = true
	y := &l.security
	if l == &c.implied { // Mosquitto does not start; the listeners below must not be open without it
		y = &c.security
	}
	y.plugins = append(y.plugins, c.plugin)
	return nil
}

func pluginOption(c *conversion, s *setting, option string) error {
	_, err := s.text()
	switch p := c.plugin; {
	case p == nil:
		return cmp.Or(err, s.errorf("belongs to a plugin, but there is none above it"))
	case p.file == passwordPlugin && option == "password_file":
		return c.replaceFile(&p.passwords, s)
	case p.file == rulesPlugin && option == "acl_file":
		return c.replaceFile(&p.rules, s)
	case p.file == dynamicPlugin && option == "config_file":
		return c.replaceFile(&p.users, s)
	}
	return err
}
