package config

import "strings"

// nearestKey returns the known key that differs from name by the fewest edits.
func nearestKey(name string) string {
	names := make([]string, 0, len(keys)+len(sections))
	for _, k := range keys {
		names = append(names, k.name)
	}
	for _, s := range sections {
		names = append(names, s.name)
	}
	return Nearest(normalizeKey(name), names)
}

// Nearest returns the known name that differs from name by the fewest edits. It prefers names
// that continue the given one: a user who writes mqtt means mqtt-addr.
func Nearest(name string, known []string) string {
	best, least := "", -1
	for _, k := range known {
		d := editDistance(name, k)
		if strings.HasPrefix(k, name+"-") {
			d = 1
		}
		if least < 0 || d < least {
			best, least = k, d
		}
	}
	return best
}

// Similar returns the nearest known name, or "" if it differs too much to be what the user meant.
func Similar(name string, known []string) string {
	nearest := Nearest(name, known)
	if nearest != "" && (editDistance(name, nearest) <= 1+len(name)/4 || strings.HasPrefix(nearest, name)) {
		return nearest
	}
	return ""
}

// editDistance counts the insertions, deletions and replacements between two
// words (Levenshtein).
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replace := diagonal
			if a[i] != b[j] {
				replace++
			}
			diagonal = row[j+1]
			row[j+1] = min(replace, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
