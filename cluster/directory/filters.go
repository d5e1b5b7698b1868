package directory

import "slices"

// filterList has the Topic Filters with routes, and the Shared Subscriptions, in no order. The zero
// value is empty. There may be millions, so they are in pages: a page is never copied, and is given
// back when it is empty.
type filterList struct {
	pages []*[filterPage]filter
	count filterPos
}

// filterPos is the position of a filter in a filterList. Positions begin at 1.
type filterPos uint32

// filter is a Topic Filter and its targets, or a Shared Subscription, whose targets are in its
// share.
type filter struct {
	name string
	targetSet
}

// at returns the filter at a position. Removing another filter may move it.
func (f *filterList) at(p filterPos) *filter { return &f.pages[(p-1)/filterPage][(p-1)%filterPage] }

func (f *filterList) add(name string) filterPos {
	if int(f.count) == len(f.pages)*filterPage {
		f.pages = append(f.pages, new([filterPage]filter))
	}
	f.count++
	f.at(f.count).name = name
	return f.count
}

// remove removes the filter at p. The last one takes its place: remove returns its name, or "" if
// none has moved.
func (f *filterList) remove(p filterPos) (moved string) {
	last := f.at(f.count)
	if p != f.count {
		*f.at(p), moved = *last, last.name
	}
	*last = filter{}
	f.count--
	if n := len(f.pages); int(f.count) == (n-1)*filterPage {
		f.pages = slices.Delete(f.pages, n-1, n)
	}
	return moved
}

// each visits all filters. They must not change meanwhile.
func (f *filterList) each(visit func(*filter)) {
	for p := range f.count {
		visit(f.at(p + 1))
	}
}

// nameList is a list of filters' names, in pages like a filterList.
type nameList [][]string

func (l *nameList) add(name string) {
	n := len(*l)
	if n == 0 || len((*l)[n-1]) == filterPage {
		*l = append(*l, make([]string, 0, filterPage))
		n++
	}
	(*l)[n-1] = append((*l)[n-1], name)
}

func (l nameList) count() (n int) {
	for _, page := range l {
		n += len(page)
	}
	return n
}
