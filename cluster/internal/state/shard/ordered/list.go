// Package ordered has two generic collections for a shard's state. Heap is a min-heap whose elements can be removed,
// for deadlines. List keeps elements sorted by name, so that millions of them can be read in pages.
package ordered

import (
	"slices"
	"sort"
	"strings"
)

// Chunk is how many elements of a List are moved at most to insert one: 4 KiB.
const Chunk = 512

// List keeps elements in the order of their names, which must be unique. So a list of
// millions can be read in pages, which a map does not allow. It takes 8 to 12 bytes for
// each pointer; a balanced tree takes 19.
type List[T any] struct {
	name   func(T) string
	chunks [][]T // none is empty; each has a capacity of Chunk
}

// NewList returns an empty List. name must return the name of an element.
func NewList[T any](name func(T) string) *List[T] { return &List[T]{name: name} }

// find returns the place of name, or the place where it would be inserted. After the last
// element that is the end of the last chunk.
func (l *List[T]) find(name string) (chunk, place int) {
	chunk = sort.Search(len(l.chunks), func(i int) bool {
		c := l.chunks[i]
		return l.name(c[len(c)-1]) >= name
	})
	if chunk == len(l.chunks) {
		if chunk == 0 {
			return 0, 0
		}
		return chunk - 1, len(l.chunks[chunk-1])
	}
	place, _ = slices.BinarySearchFunc(l.chunks[chunk], name, func(x T, name string) int {
		return strings.Compare(l.name(x), name)
	})
	return chunk, place
}

// Insert adds an element whose name is not in the list yet.
func (l *List[T]) Insert(x T) {
	i, place := l.find(l.name(x))
	if len(l.chunks) == 0 {
		l.insertChunk(0, nil)
	}
	if c := l.chunks[i]; len(c) == Chunk {
		half := Chunk / 2
		if place == Chunk && i == len(l.chunks)-1 { // appending in order, as when loading the state file: keep the chunk full
			half = Chunk
		}
		l.insertChunk(i+1, c[half:])
		clear(c[half:])
		l.chunks[i] = c[:half]
		if place >= half {
			i, place = i+1, place-half
		}
	}
	l.chunks[i] = slices.Insert(l.chunks[i], place, x)
}

// insertChunk inserts a new chunk with the given elements.
func (l *List[T]) insertChunk(place int, list []T) {
	l.chunks = slices.Insert(l.chunks, place, append(make([]T, 0, Chunk), list...))
}

// Remove removes an element, which must be in the list.
func (l *List[T]) Remove(x T) {
	i, place := l.find(l.name(x))
	l.chunks[i] = slices.Delete(l.chunks[i], place, place+1)
	if len(l.chunks[i]) == 0 {
		l.chunks = slices.Delete(l.chunks, i, i+1)
		return
	}
	l.mergeWithNext(i)
	if i > 0 {
		l.mergeWithNext(i - 1)
	}
}

// mergeWithNext merges chunk i and the next one if together they are at most half full.
func (l *List[T]) mergeWithNext(i int) {
	if i+1 < len(l.chunks) && len(l.chunks[i])+len(l.chunks[i+1]) <= Chunk/2 {
		l.chunks[i] = append(l.chunks[i], l.chunks[i+1]...)
		l.chunks = slices.Delete(l.chunks, i+1, i+2)
	}
}

// From visits the elements in order, beginning with name, as long as yield returns true.
func (l *List[T]) From(name string, yield func(T) bool) {
	i, place := l.find(name)
	for ; i < len(l.chunks); i, place = i+1, 0 {
		for _, x := range l.chunks[i][place:] {
			if !yield(x) {
				return
			}
		}
	}
}
