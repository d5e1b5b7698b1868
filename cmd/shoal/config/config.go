// Package config keeps the released names of cmd/shoal/internal/config, which describes them. Shoal
// itself does not import it. Unlike that package it links the drivers of connectors, because
// programs may call Check on the result of Connector.Kind.
package config

import (
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	_ "github.com/shoalmq/shoal/cmd/shoal/internal/connector/kinds" // registers the drivers
)

const (
	FileFlag  = config.FileFlag
	OnRestart = config.OnRestart
	OnReload  = config.OnReload
	Never     = config.Never
)

type (
	AddressBan     = config.AddressBan
	Authentication = config.Authentication
	Ban            = config.Ban
	Certificate    = config.Certificate
	Change         = config.Change
	ClientLimits   = config.ClientLimits
	ClusterUsers   = config.ClusterUsers
	Config         = config.Config
	Connector      = config.Connector
	Duration       = config.Duration
	Failure        = config.Failure
	FileMode       = config.FileMode
	HTTP           = config.HTTP
	HTTPClient     = config.HTTPClient
	JWT            = config.JWT
	Limits         = config.Limits
	Listener       = config.Listener
	ListenerLimits = config.ListenerLimits
	ListenerTLS    = config.ListenerTLS
	Network        = config.Network
	Quota          = config.Quota
	Reloaded       = config.Reloaded
	Reloader       = config.Reloader
	SCRAM          = config.SCRAM
	Size           = config.Size
	UserLimits     = config.UserLimits
)

func AddFlags(fs *pflag.FlagSet) { config.AddFlags(fs) }

func ChangeOf(name string) Change { return config.ChangeOf(name) }

func Details(f *pflag.Flag) string { return config.Details(f) }

func EnvName(name string) string { return config.EnvName(name) }

func InsteadOf(flag string) string { return config.InsteadOf(flag) }

func IsKey(f *pflag.Flag) bool { return config.IsKey(f) }

func Load(fs *pflag.FlagSet, environ []string) (*Config, error) { return config.Load(fs, environ) }

func LoadPartly(fs *pflag.FlagSet, environ []string) (*Config, error) {
	return config.LoadPartly(fs, environ)
}

func Loopback(addr string) bool { return config.Loopback(addr) }

func Nearest(name string, known []string) string { return config.Nearest(name, known) }

func Similar(name string, known []string) string { return config.Similar(name, known) }

func UsesClusterUsers(chain []Authentication) bool { return config.UsesClusterUsers(chain) }
