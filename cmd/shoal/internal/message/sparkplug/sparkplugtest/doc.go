// Package sparkplugtest has payloads of Sparkplug B for tests: recorded ones, and a way to build others.
package sparkplugtest
