// Package nodecmd has the commands that work on this machine, such as serve, dev, init and config check. They run
// nodes, or read and write their files. Some serve installation, such as the one that writes the manual pages. Package
// operate has the commands that ask a node over HTTP, and package pubsub those that speak MQTT.
package nodecmd
