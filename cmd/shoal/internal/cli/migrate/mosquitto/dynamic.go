package mosquitto

import (
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// convertDynamicSecurity lets a listener with that plugin accept the users of the cluster, which
// "shoal user import" fills from the plugin's file. Until then nobody can log in. The listener stays
// closed if it has other ways in, because the imported rules would not restrict them.
func (c *conversion) convertDynamicSecurity(l *listener, item *config.Listener) {
	plugins := dynamicPlugins(&c.security, &l.security)
	if len(plugins) == 0 {
		return
	}
	p := plugins[0]
	command := "shoal user import " + value.VisibleShellWord(p.users)
	all := []*security{&c.security, &c.implied.security}
	for _, other := range c.listeners {
		all = append(all, &other.security)
	}
	switch {
	case slices.ContainsFunc(dynamicPlugins(all...), func(other *plugin) bool { return other.users != p.users }):
		l.remarks.add(closing, p.from, "its listeners are closed, because there are several files of dynamic security, and a cluster has one set of users for all listeners. To join them, run for each: %s", command)
	case item.Authenticates() || item.ACLFile != "":
		l.remarks.add(closing, p.from, "its listeners are closed, because they also have a password file, an ACL file or certificates, whose clients the imported roles would not restrict. Run %s, and check the rules of these clients", command)
	case *item.AllowAnonymous:
		*item.AllowAnonymous = false
		l.remarks.add(blocker, p.from, "anonymous clients are refused, because they could do everything until there are rules. Start the node, run %s, check shoal rule list, and then set allow-anonymous: true", command)
	default:
		l.remarks.add(note, p.from, "its users, groups and roles become those of the cluster. Nobody can log in until you have started the node and run: %s", command)
	}
	item.Authentication = append(item.Authentication, config.Authentication{Cluster: &config.ClusterUsers{}})
}

// dynamicPlugins returns the plugins of dynamic security that have a file.
func dynamicPlugins(of ...*security) (found []*plugin) {
	for _, y := range of {
		for _, p := range y.plugins {
			if p.users != "" {
				found = append(found, p)
			}
		}
	}
	return found
}
