package config

import (
	"errors"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

var readingsView = lazyregexp.New(`^$|^(.*#/readings\?)?[a-z_]+=`)

// checkReadingsView checks only the form. The page says what is wrong with a parameter, as it does for any link.
func checkReadingsView(link string) error {
	if !readingsView.MatchString(link) {
		return errors.New("want a link to the console's Readings page, or its part after the ?, such as filter=plant/%23&group_level=2")
	}
	return nil
}
