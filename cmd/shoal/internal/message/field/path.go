package field

import (
	"errors"
	"fmt"
	"slices"
)

// ErrBracket is the error for a bracket in a path.
var ErrBracket = errors.New(`write json.list.0 for the first item of a list, and \[ and \] for brackets in a key`)

const maxPathBytes = 4096

// SplitPath returns the keys in PATH of json.PATH.
func SplitPath(path string) ([]string, error) {
	if len(path) > maxPathBytes {
		return nil, fmt.Errorf("want a path of at most %d bytes", maxPathBytes)
	}
	var keys []string
	var key []byte
	for i := 0; i < len(path); i++ {
		switch path[i] {
		case '.':
			keys, key = append(keys, string(key)), key[:0]
			continue
		case '[', ']':
			return nil, ErrBracket
		case '\\':
			if i++; i == len(path) {
				return nil, errors.New(`ends with a backslash; write \\ for one in a key`)
			}
		}
		key = append(key, path[i])
	}
	if keys = append(keys, string(key)); slices.Contains(keys, "") {
		return nil, errors.New(`has an empty key; write \. for a dot in a key`)
	}
	return keys, nil
}
