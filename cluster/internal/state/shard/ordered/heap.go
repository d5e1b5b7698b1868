package ordered

import "container/heap"

// Heap is a min-heap for elements such as deadlines. A callback tells each element its place, so that
// it can be replaced and removed. If less is a total order, the order in which elements come out does
// not depend on the order in which they were added.
type Heap[T any] struct{ h heapAdapter[T] }

// heapAdapter hides the methods of container/heap from the users of Heap.
type heapAdapter[T any] struct {
	list  []T
	less  func(a, b T) bool
	place func(x T, place int)
}

// NewHeap returns an empty Heap. It calls place whenever an element gets a new place.
// Places begin at 1; 0 means that the element was removed.
func NewHeap[T any](less func(a, b T) bool, place func(x T, place int)) *Heap[T] {
	return &Heap[T]{heapAdapter[T]{less: less, place: place}}
}

// Len returns the number of elements.
func (h *Heap[T]) Len() int { return len(h.h.list) }

// First returns the lowest element. The heap must not be empty.
func (h *Heap[T]) First() T { return h.h.list[0] }

// At returns the element at a place.
func (h *Heap[T]) At(place int) T { return h.h.list[place-1] }

// Push adds an element.
func (h *Heap[T]) Push(x T) { heap.Push(&h.h, x) }

// Set replaces the element at a place.
func (h *Heap[T]) Set(place int, x T) {
	h.h.list[place-1] = x
	heap.Fix(&h.h, place-1)
}

// Remove removes the element at a place.
func (h *Heap[T]) Remove(place int) { heap.Remove(&h.h, place-1) }

func (h *heapAdapter[T]) Len() int           { return len(h.list) }
func (h *heapAdapter[T]) Less(i, j int) bool { return h.less(h.list[i], h.list[j]) }

func (h *heapAdapter[T]) Swap(i, j int) {
	h.list[i], h.list[j] = h.list[j], h.list[i]
	h.place(h.list[i], i+1)
	h.place(h.list[j], j+1)
}

func (h *heapAdapter[T]) Push(x any) {
	h.list = append(h.list, x.(T))
	h.place(x.(T), len(h.list))
}

func (h *heapAdapter[T]) Pop() any {
	last := len(h.list) - 1
	x := h.list[last]
	h.place(x, 0)
	clear(h.list[last:])
	h.list = h.list[:last]
	return x
}
