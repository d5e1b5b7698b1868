package trust

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/filewatch"
)

// maxKeysBytes is enough for thousands of keys.
const maxKeysBytes = 1 << 20

// readKeys reads the keys that encrypt gossip (AES), one in each line: 16, 24 or 32 bytes
// in hexadecimal, or in base64 as `openssl rand -base64 32` writes them. A file with a
// single key may also contain its raw bytes.
func readKeys(path string) ([][]byte, error) {
	data, err := filewatch.ReadBytes(path, maxKeysBytes)
	if err != nil {
		return nil, err
	}
	if isKey(data) { // raw bytes must not be taken for text in another encoding
		if key := decodeKey(strings.TrimSpace(string(data))); key != nil {
			return [][]byte{key}, nil
		}
		return [][]byte{data}, nil
	}
	const want = "keys of 16, 24 or 32 bytes, in hexadecimal or base64, one in each line"
	text, err := filewatch.DecodeCommented(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; want %s", path, err, want)
	}
	var keys [][]byte
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		for _, word := range strings.Fields(line) {
			key := decodeKey(word)
			if key != nil {
				keys = append(keys, key)
			} else if what := filewatch.Lookalike(word); what != "" {
				return nil, fmt.Errorf("%s: line %d has %s; want %s", path, i+1, what, want)
			} else {
				return nil, fmt.Errorf("%s: line %d has no key; want %s", path, i+1, want)
			}
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s has no %s", path, want)
	}
	return keys, nil
}

func decodeKey(text string) []byte {
	if key, err := hex.DecodeString(text); err == nil && isKey(key) {
		return key
	}
	if key, err := base64.StdEncoding.DecodeString(text); err == nil && isKey(key) {
		return key
	}
	return nil
}

func isKey(key []byte) bool { return slices.Contains([]int{16, 24, 32}, len(key)) }
