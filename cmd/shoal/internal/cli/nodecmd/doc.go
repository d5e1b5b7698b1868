// Package nodecmd has the commands that work on this machine: they run nodes, read and write their files,
// or serve the packages. Package operate has those that ask a node over HTTP, and package
// pubsub those that speak MQTT.
package nodecmd
