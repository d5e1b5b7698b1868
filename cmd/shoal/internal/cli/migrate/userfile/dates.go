package userfile

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

// DateOrder says whether the day or the month comes first in a date such as 01/02/2030. It is empty
// if that is unknown.
type DateOrder string

const (
	DayFirst   DateOrder = "dmy"
	MonthFirst DateOrder = "mdy"
)

var (
	dateAndTime = lazyregexp.New(`(?i)^(.*?)(?:,? +|T)(\d\d?:\d\d(?::\d\d(?:\.\d+)?)?) ?([AP]M)? ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?$`)
	yearFirst   = lazyregexp.New(`^(\d{4})[-/.年] ?(\d\d?)[-/.月] ?(\d\d?)[.日]?$`)
	yearLast    = lazyregexp.New(`^(\d\d?)([-/.]) ?(\d\d?)[-/.] ?(\d\d|\d{4})$`)
	serialDate  = lazyregexp.New(`^[3-7]\d{4}([.,]\d+)?$`)
	unixTime    = lazyregexp.New(`^[1-4]\d{9}$`)

	// serialEpoch is day 0 of spreadsheets.
	serialEpoch  = time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)
	otherLayouts = []string{"20060102", "2 Jan 2006", "2 January 2006", "2 Jan 06", "Jan 2 2006", "January 2 2006", "Monday January 2 2006", "Monday 2 January 2006"}
	punctuation  = strings.NewReplacer(",", " ", "-", " ", ".", " ", "/", " ")
	fixedSpaces  = strings.NewReplacer("\u00a0", " ", "\u202f", " ")
)

// ParseEnd reads the time at which a user ends. A day without a time is included, so the result is
// the next midnight. A time without a zone is in UTC. The result is zero for "never".
func ParseEnd(text string) (time.Time, error) { return parseEnd(text, "") }

func parseEnd(text string, order DateOrder) (time.Time, error) {
	if text = spreadsheet.Unguard(text); text == "" || text == "-" || strings.EqualFold(text, "never") {
		return time.Time{}, nil
	}
	if unixTime.MatchString(text) {
		return time.Unix(int64(number(text)), 0).UTC(), nil
	}
	if serialDate.MatchString(text) {
		days, _ := strconv.ParseFloat(strings.Replace(text, ",", ".", 1), 64)
		if days == float64(int(days)) {
			days++
		}
		return serialEpoch.Add(time.Duration(days * float64(24*time.Hour))).Round(time.Second), nil
	}
	date, clock, layout := splitTime(text)
	if m := yearLast.FindStringSubmatch(date); m != nil {
		if m[2] == "." && order == "" || number(m[1]) == number(m[3]) {
			order = DayFirst
		}
		if order = cmp.Or(order, shownOrder(text)); order == "" {
			return time.Time{}, fmt.Errorf("%q: the day or the month may come first; write the year first, as in 2030-01-31, or import with --date-order dmy or mdy", text)
		}
		day, month, year := m[1], m[3], "20"[:4-len(m[4])]+m[4]
		if order == MonthFirst {
			day, month = month, day
		}
		date = year + "-" + month + "-" + day
	}
	if m := yearFirst.FindStringSubmatch(date); m != nil {
		date = strings.Join(m[1:], "-")
	} else {
		date = normalDate(date)
	}
	end, err := time.Parse("2006-1-2 "+layout, date+" "+clock)
	if err != nil || end.Year() < 1971 {
		return time.Time{}, fmt.Errorf("%.40q: want a date such as 2030-01-31, or a time such as 2030-01-31T18:00:00Z", text)
	}
	if clock == "" {
		end = end.AddDate(0, 0, 1)
	}
	if end = end.UTC(); end.Year() > 9999 { // 9999-12-31 is how databases say never
		return time.Time{}, nil
	}
	return end, nil
}

// splitTime separates the time of day from a date, and returns its layout for package time.
func splitTime(text string) (date, clock, layout string) {
	if !strings.Contains(text, ":") {
		return text, "", ""
	}
	m := dateAndTime.FindStringSubmatch(strings.ToUpper(fixedSpaces.Replace(text)))
	if m == nil {
		return text, "", ""
	}
	clock, layout = m[2]+m[3], "15"
	if m[3] != "" {
		layout = "3"
	}
	layout += ":04:05"[:3*strings.Count(clock, ":")] + "PM"[:len(m[3])]
	if zone := strings.Replace(m[4], ":", "", 1); strings.ContainsAny(zone, "+-") {
		clock, layout = clock+zone, layout+"-0700"[:len(zone)]
	}
	return m[1], clock, layout
}

// normalDate writes a date with an English month as 2006-1-2. It returns "" if it cannot.
func normalDate(date string) string {
	date = strings.Join(strings.Fields(punctuation.Replace(date)), " ")
	for _, layout := range otherLayouts {
		if day, err := time.Parse(layout, date); err == nil {
			return day.Format(time.DateOnly)
		}
	}
	return ""
}

// shownOrder returns the only order in which a date is valid, or "".
func shownOrder(text string) DateOrder {
	date, _, _ := splitTime(spreadsheet.Unguard(text))
	switch m := yearLast.FindStringSubmatch(date); {
	case m != nil && number(m[1]) > 12 && number(m[3]) <= 12:
		return DayFirst
	case m != nil && number(m[3]) > 12 && number(m[1]) <= 12:
		return MonthFirst
	}
	return ""
}

// dateSign returns the sign between the numbers of a date that ends with its year, or "".
func dateSign(text string) string {
	date, _, _ := splitTime(spreadsheet.Unguard(text))
	if m := yearLast.FindStringSubmatch(date); m != nil {
		return m[2]
	}
	return ""
}

// number reads digits that an expression has matched.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}
