// Package definitions reads and writes the files of shoal apply and shoal export. It turns YAML, and the tables that it names,
// into one document for the API, and remembers the file and line of each thing.
package definitions
