package postgres

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// This file reads the URL of a connector that is defined in the cluster. Its author need not be the owner of the node, so
// the connection gets nothing of the node: no file, no variable PG*, and no login through a Unix socket.

// neutralSettings override all that pgconn would take from variables and from the home directory.
var neutralSettings = map[string]string{
	"port": "5432", "dbname": "", "password": "", "passfile": "", "connect_timeout": "0", "target_session_attrs": "any",
	"sslmode": "prefer", "sslcert": "", "sslkey": "", "sslpassword": "", "sslrootcert": "", "sslcertmode": "allow", "sslsni": "1", "sslnegotiation": "",
	"min_protocol_version": "", "max_protocol_version": "", "channel_binding": "", "require_auth": "",
}

// allowedParameters name no file. It is not a list of forbidden ones, because pgconn may learn more.
var allowedParameters = strings.Fields(`host port user password dbname hostaddr application_name fallback_application_name options search_path
	connect_timeout target_session_attrs load_balance_hosts tcp_user_timeout keepalives keepalives_idle keepalives_interval keepalives_count
	ssl sslmode sslsni sslnegotiation ssl_min_protocol_version ssl_max_protocol_version gssencmode channel_binding require_auth
	min_protocol_version max_protocol_version`)

// fileParameters has the key to use instead of each parameter that names a file.
var fileParameters = map[string]string{
	"sslrootcert": "ca", "sslcert": "cert", "sslkey": "key", "passfile": "password-file", "service": "url-file", "servicefile": "url-file",
}

var (
	urlParts     = lazyregexp.New(`^postgres(?:ql)?://(?:([^:@/?]*)(?::([^@/?]*))?@)?([^@/?]*)(?:/([^@?]*))?(?:\?([^@]*))?$`)
	hostAndPort  = lazyregexp.New(`^(?:\[([^\]]+)\]|([^:]*))(?::(\d*))?$`)
	quoteSetting = strings.NewReplacer(`\`, `\\`, `'`, `\'`)
)

// parseIsolated is parseURL without anything of the node. Its errors quote nothing of the URL.
func parseIsolated(text string) (*pgconn.Config, error) {
	given, err := splitURL(strings.TrimPrefix(text, "jdbc:"))
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		switch {
		case slices.Contains(allowedParameters, name), name == "sslrootcert" && given[name] == "system":
		case fileParameters[name] != "":
			return nil, fmt.Errorf("%s: a connector that is defined in the cluster reads no files of nodes; use the key %s", name, fileParameters[name])
		default:
			return nil, fmt.Errorf("has a parameter other than %s; set those of the server with options", strings.Join(allowedParameters, ", "))
		}
	}
	for host := range strings.SplitSeq(given["host"], ",") {
		if network, _ := pgconn.NetworkAddress(host, 0); host == "" || network != "tcp" {
			return nil, errors.New("want the name or address of a host; only a connector in a node's file can use a Unix socket")
		}
	}
	if given["user"] == "" {
		return nil, errors.New("has no user; want postgres://user:password@host/database")
	}
	all := maps.Clone(neutralSettings)
	maps.Copy(all, given)
	var keywords []string
	for name, value := range all {
		keywords = append(keywords, name+"='"+quoteSetting.Replace(value)+"'")
	}
	config, err := parseURL(strings.Join(keywords, " "))
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(config.RuntimeParams, func(name, _ string) bool { return given[name] == "" })
	return config, nil
}

// splitURL returns the settings of a URL by the keywords of libpq. Package url cannot read several hosts.
func splitURL(text string) (map[string]string, error) {
	parts := urlParts.FindStringSubmatch(text)
	if parts == nil {
		return nil, section.ErrPostgresURL
	}
	var hosts, ports []string
	for address := range strings.SplitSeq(parts[3], ",") {
		m := hostAndPort.FindStringSubmatch(address)
		if m == nil {
			return nil, section.ErrPostgresURL
		}
		hosts, ports = append(hosts, m[1]+m[2]), append(ports, m[3])
	}
	settings := map[string]string{"user": parts[1], "password": parts[2], "host": strings.Join(hosts, ","), "port": strings.Join(ports, ","), "dbname": parts[4]}
	for parameter := range strings.SplitSeq(parts[5], "&") {
		if name, value, _ := strings.Cut(parameter, "="); parameter != "" {
			settings[name] = value
		}
	}
	for name, value := range settings {
		var err error
		if settings[name], err = url.PathUnescape(value); err != nil {
			return nil, section.ErrPostgresURL
		}
	}
	return settings, nil
}
