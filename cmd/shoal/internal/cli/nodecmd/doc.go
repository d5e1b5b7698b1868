// Package nodecmd has the commands that work on this machine, such as serve, dev, init and config check. They run
// nodes, or read and write their files. The commands that write man pages and shell completions are here too. Package
// operate has the commands that ask a node over HTTP, and package pubsub those that speak MQTT.
package nodecmd
