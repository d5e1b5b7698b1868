package config

import (
	"fmt"
	"path"
	"strings"
)

// parseClusterNames reads cluster-names.
func parseClusterNames(c *Config, v string) error {
	c.ClusterNames = nil
	if v == "" || strings.EqualFold(v, "auto") {
		return nil
	}
	for pattern := range strings.SplitSeq(v, ",") {
		pattern = strings.TrimSpace(pattern)
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" || strings.ContainsAny(pattern, "/ ") {
			return fmt.Errorf("%q: want a host name or address in which * stands for any characters, such as mq-*.example.org or 10.0.1.*", pattern)
		}
		c.ClusterNames = append(c.ClusterNames, pattern)
	}
	return nil
}

func formatClusterNames(c *Config) string {
	if len(c.ClusterNames) == 0 {
		return "auto"
	}
	return strings.Join(c.ClusterNames, ",")
}
