// Package scenario has only tests. Each starts whole nodes in one process, mostly in virtual time, and
// uses them as a client or an operator would: through MQTT, the HTTP API and the commands.
package scenario
